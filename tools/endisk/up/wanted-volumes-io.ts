import { setTimeout as sleep } from "node:timers/promises";
import { exactSizeText } from "../../../brick/metrics/size-text.ts";
import type { AdminReply } from "../../../control/api/api.ts";
import type { Api } from "../../../control/api/client/api-call.ts";
import type { Volume } from "../../../control/api/resources/cluster-resources.ts";
import { CommandError, exitOfFault } from "../../exit-codes.ts";

/** Creates the volumes that `endisk up` was given, and grows those that are smaller. */

export interface WantedVolume {
  readonly name: string;
  readonly sizeBytes: number;
}

export interface Patience {
  readonly waitMsMax: number;
  /** Whether a brick is still on its way up. That time does not count towards `waitMsMax`. */
  isStarting?(): Promise<boolean>;
}

interface Wanted extends Patience {
  readonly volumes: readonly WantedVolume[];
  /** True if no --volume was given. An existing volume may then have any size. */
  readonly isDefault: boolean;
  /** Only a new cluster gets the default volumes. If one is missing later, it was deleted. */
  readonly isNewCluster: boolean;
  readonly copies: number;
  readonly encrypt: boolean;
  readonly say: (line: string) => void;
}

/** Creates or grows the requested volumes. Returns a usable volume's name, preferring those. */
export async function provideVolumes(api: Api, wanted: Wanted): Promise<string | null> {
  const { isDefault, isNewCluster, copies, encrypt, say } = wanted;
  for (const { name, sizeBytes } of wanted.volumes) {
    const { volumes, deletedVolumes: deleted } = await patiently(wanted, () =>
      api("GET /v1/status"),
    );
    const there = volumes.find((volume) => volume.name === name);
    if (there !== undefined) {
      await adapt(api, wanted, there, sizeBytes);
      continue;
    }
    if (isDefault && !(isNewCluster && volumes.length === 0)) continue;
    // Do not recreate a renamed volume: hosts that use the old name would find an empty disk.
    const renamed = volumes.find(({ formerName }) => formerName === name);
    if (renamed !== undefined) {
      const create = `\`endisk volume create ${name}\` makes a new one`;
      say(`volume ${name} is not created: it was renamed to ${renamed.name}; ${create}`);
      continue;
    }
    if (deleted.some((volume) => volume.name === name)) {
      const restore = `\`endisk volume undelete ${name}\` restores the deleted one`;
      say(`volume ${name} is not created: ${restore}, \`endisk volume create ${name}\` a new one`);
      continue;
    }
    await patiently(wanted, async () => {
      const reply = await api("POST /v1/volumes", { name, sizeBytes, copies, encrypt });
      // "exists" can mean that an earlier attempt succeeded but its reply was lost.
      if (!reply.ok && reply.fault.code === "exists")
        return api("GET /v1/volumes/{name}", { name });
      return reply;
    });
    const encrypted = encrypt ? ", encrypted" : "";
    const kept = copies === 1 ? "1 copy" : `${copies} copies`;
    say(`volume ${name} created: ${exactSizeText(sizeBytes)}, ${kept}${encrypted}`);
  }
  const { items: volumes } = await patiently(wanted, () => api("GET /v1/volumes"));
  const names = volumes.map(({ name }) => name);
  return wanted.volumes.find(({ name }) => names.includes(name))?.name ?? names[0] ?? null;
}

/** Applies the requested settings to an existing volume, and reports those it cannot change. */
async function adapt(api: Api, wanted: Wanted, there: Volume, sizeBytes: number): Promise<void> {
  const { isDefault, encrypt, say } = wanted;
  const { name } = there;
  if (encrypt && !there.encrypted) {
    say(`volume ${name} stays unencrypted: --encrypt applies only to new volumes`);
  }
  if (isDefault || there.sizeBytes === sizeBytes) return;
  const [now, asked] = [exactSizeText(there.sizeBytes), exactSizeText(sizeBytes)];
  if (there.sizeBytes > sizeBytes) {
    const how = `\`endisk volume resize ${name} --size ${asked} --shrink\``;
    say(
      `volume ${name} stays at ${now}: only ${how} makes it smaller, and deletes the data beyond its new end`,
    );
    return;
  }
  await patiently(wanted, () => api("POST /v1/volumes/{name}/resize", { name, sizeBytes }));
  say(`volume ${name} resized from ${now} to ${asked}`);
}

/** Repeats a call while the cluster is not ready for it. */
export async function patiently<T>(
  { waitMsMax, isStarting }: Patience,
  call: () => Promise<AdminReply<T>>,
): Promise<T> {
  let until: number | undefined;
  for (;;) {
    const reply = await call();
    if (reply.ok) return reply.value;
    // Start the timeout only after the first call, which may wait long for bricks to start.
    const mayPass = reply.fault.code === "unavailable";
    if (until === undefined || (mayPass && (await isStarting?.())))
      until = performance.now() + waitMsMax;
    if (!mayPass || performance.now() > until) {
      throw new CommandError(exitOfFault(reply.fault), reply.fault.message);
    }
    await sleep(100);
  }
}
