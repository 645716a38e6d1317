import { z } from "zod";
import { type ClusterState, isReachable, volumeByUuid } from "../../brick/cluster/cluster-state.ts";
import { type Holder, holdersOf } from "../../brick/cluster/holders.ts";
import { initiatorNameOf } from "../../brick/logical-unit/iscsi-name.ts";
import { pauseFor } from "../../brick/platform/pause.ts";
import type { Platform } from "../../brick/platform/platform.ts";
import type { Calls } from "../../brick/rpc/calls.ts";
import { hasFeature } from "../../brick/rpc/feature-level.ts";
import { json, message } from "../../brick/rpc/message.ts";
import type { BrickNumber } from "../../brick/sizes.ts";
import type { Control } from "../control.ts";
import { bricksText, counted, listText } from "../state/counted-text.ts";
import { volumesText } from "../state/snapshots/event-rules-snapshots.ts";

/**
 * Says which hosts use a volume: its holders in the cluster state. A cluster at feature level 1 has
 * none, so there each brick is asked for the sessions of its portal.
 */

/** A host's logout is answered before it is committed. So a holder gets this long to go. */
const logoutMsMax = 500;
const lookAgainMs = 20;

interface UsersDeps {
  readonly platform: Platform;
  readonly calls: Calls;
  readonly control: Pick<Control, "state">;
}

type User = Pick<Holder, "uuid" | "port" | "awaySinceMs">;

/**
 * The sessions of the volumes whose hosts are affected. `unknown` lists the silent bricks, which
 * may have more.
 */
export async function findUsers(
  { platform: { clock }, calls, control }: UsersDeps,
  uuids: readonly string[],
  isAffected: (host: string) => boolean = () => true,
): Promise<{ users: User[]; unknown: number[] }> {
  const counts = ({ port }: User) => isAffected(initiatorNameOf(port));
  if (!hasFeature(control.state(), "holders")) {
    const all = await Promise.all(uuids.map((uuid) => askAllUsers(calls, control.state(), uuid)));
    const users = uuids.flatMap((uuid, at) => all[at]!.ports.map((port) => ({ uuid, port })));
    const unknown = [...new Set(all.flatMap((found) => found.unknown))];
    return { users: users.filter(counts), unknown };
  }
  for (const untilMs = clock.nowMs() + logoutMsMax; ; await pauseFor(clock, lookAgainMs)) {
    const users = uuids.flatMap((uuid) => holdersOf(control.state(), uuid)).filter(counts);
    if (users.length === 0 || clock.nowMs() >= untilMs) return { users, unknown: [] };
  }
}

export function usersText(state: ClusterState, users: readonly User[]): string {
  const hostsOf = (some: readonly User[]) => [
    ...new Set(some.map(({ port }) => initiatorNameOf(port))),
  ];
  const open = users.filter(({ awaySinceMs }) => awaySinceMs === undefined);
  const connected = hostsOf(open);
  const away = users.filter(({ port }) => !connected.includes(initiatorNameOf(port)));
  const parts =
    open.length === 0 ? [] : [`${listText(connected)} (${counted(open.length, "session")})`];
  if (away.length > 0) {
    const hosts = hostsOf(away);
    const [has, host] = hosts.length === 1 ? ["has", hosts[0]] : ["have", "HOST"];
    const sinceMs = away.reduce((last, { awaySinceMs }) => Math.max(last, awaySinceMs!), 0);
    const forget = `endisk volume forget-host ${volumeByUuid(state, away[0]!.uuid)?.name} ${host}`;
    parts.push(
      `${listText(hosts)}, which ${has} been away since ${new Date(sinceMs).toISOString()} and may return with unwritten data (for a host that has stopped, run \`${forget}\`)`,
    );
  }
  return `it is used by ${parts.join(", and by ")}`;
}

/** Says which hosts use one of the volumes, or which bricks do not tell. Undefined if none. */
export async function describeUse(deps: UsersDeps, uuids: readonly string[]) {
  const { users, unknown } = await findUsers(deps, uuids);
  if (users.length > 0) {
    const [state, used] = [deps.control.state(), [...new Set(users.map(({ uuid }) => uuid))]];
    return { text: `${volumesText(state, used)}: ${usersText(state, users)}`, isCertain: true };
  }
  const text = `${bricksText(unknown)} did not say whether hosts are logged in`;
  return unknown.length === 0 ? undefined : { text, isCertain: false };
}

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
async function askAllUsers(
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
