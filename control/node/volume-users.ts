import { z } from "zod";
import { type ClusterState, isReachable } from "../../brick/cluster/cluster-state.ts";
import { initiatorNameOf } from "../../brick/logical-unit/iscsi-name.ts";
import type { Calls } from "../../brick/rpc/calls.ts";
import { json, message } from "../../brick/rpc/message.ts";
import type { BrickNumber } from "../../brick/sizes.ts";
import { bricksText, counted, listText } from "../state/counted-text.ts";
import { volumesText } from "../state/snapshots/event-rules-snapshots.ts";

/** So many of the longest names fill half a message. */
const pagePortsMax = 2048;

/** Asks a brick's portal which initiator ports use a volume, in sorted pages. */
export const volumeUsersMessage = message({
  type: 60,
  level: 1,
  request: json(z.object({ uuid: z.string().max(32), after: z.string().max(255) })),
  reply: json(z.object({ ports: z.array(z.string().max(255)).max(pagePortsMax) })),
  timeoutMs: 1500,
});

/** After a portal stops, its hosts log in again within this time, there or at another portal. */
export const hostsReturnMs = 10_000;

/** Answers queries for a volume's initiators. Sends no reply while they are unknown (null). */
export function serveVolumeUsers(
  calls: Calls,
  usersOf: (uuid: string) => readonly string[] | null,
): void {
  calls.handle(volumeUsersMessage, ({ uuid, after }, reply) => {
    const ports = usersOf(uuid)?.filter((port) => port > after);
    if (ports !== undefined) reply({ ports: ports.sort().slice(0, pagePortsMax) });
  });
}

/** Resolves to null if the brick does not answer. */
async function askVolumeUsers(
  calls: Calls,
  brick: BrickNumber,
  uuid: string,
): Promise<readonly string[] | null> {
  const ports: string[] = [];
  for (;;) {
    const page = await calls.request(brick, volumeUsersMessage, {
      uuid,
      after: ports.at(-1) ?? "",
    });
    if (page === null) return null;
    ports.push(...page.ports);
    if (page.ports.length < pagePortsMax) return ports;
  }
}

/** Collects the volume's sessions. `unknown` lists the silent bricks, which may have more. */
export async function askAllUsers(
  calls: Calls,
  state: ClusterState,
  uuid: string,
): Promise<{ ports: string[]; unknown: number[] }> {
  const { bricks, clusterTimeMs, attachments } = state;
  const asked = Object.values(bricks).filter(
    (brick) =>
      isReachable(brick) ||
      (brick.downSinceMs > 0 && clusterTimeMs - brick.downSinceMs < hostsReturnMs),
  );
  const answers = await Promise.all(
    asked.map((brick) => (isReachable(brick) ? askVolumeUsers(calls, brick.number, uuid) : null)),
  );
  const ports = new Set(answers.flatMap((found) => found ?? []));
  // Silent bricks do not matter if the volume is not attached, since no host can be doing I/O.
  const silent = attachments[uuid] === undefined ? [] : asked.filter((_, at) => !answers[at]);
  return {
    ports: [...ports].sort(),
    unknown: silent.map(({ number }) => number),
  };
}

export function usersText(ports: readonly string[]): string {
  const hosts = [...new Set(ports.map(initiatorNameOf))];
  return `it is used by ${listText(hosts)} (${counted(ports.length, "session")})`;
}

/** Says which hosts use one of the volumes, or which bricks do not tell. Undefined if none. */
export async function describeUse(calls: Calls, state: ClusterState, uuids: readonly string[]) {
  const all = await Promise.all(uuids.map((uuid) => askAllUsers(calls, state, uuid)));
  const used = uuids.filter((_, at) => all[at]!.ports.length > 0);
  if (used.length > 0) {
    const text = `${volumesText(state, used)}: ${usersText(all.flatMap(({ ports }) => ports))}`;
    return { text, isCertain: true };
  }
  const silent = [...new Set(all.flatMap(({ unknown }) => unknown))];
  const text = `${bricksText(silent)} did not say whether hosts are logged in`;
  return silent.length === 0 ? undefined : { text, isCertain: false };
}
