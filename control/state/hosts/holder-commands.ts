import { z } from "zod";
import {
  type ClusterState,
  isHeld,
  type VolumeRecord,
  volumeByUuid,
} from "../../../brick/cluster/cluster-state.ts";
import { type Holder, holdersByVolume, holdersOf } from "../../../brick/cluster/holders.ts";
import type { OrphanedSession } from "../../../brick/cluster/orphans.ts";
import { initiatorNameOf } from "../../../brick/logical-unit/iscsi-name.ts";
import { sessionEnds } from "../../../brick/volume/holds.ts";
import { type Applied, done, refuse } from "../command-result.ts";
import { asker, type CommandIn, id128, plainCommand } from "../command-row.ts";
import { limits, limitsOfEach } from "../limits/limits.ts";
import { type Fill, fillsOf, fillTexts } from "../limits/shares.ts";
import { looseHosts, tenantOf } from "../limits/usage.ts";
import { projectName, volumeName } from "../values.ts";
import { accessRule } from "./access.ts";
import { isOfHost, isOrphaned, withoutStopped, withTable } from "./orphans.ts";

/** The commands that add and remove the holders of volumes (brick/cluster/holders.ts). */

/** The most changes in one command. One command may pass a limit of the table by so many. */
export const sessionChangesMax = 256;

const sessionChange = z.object({
  uuid: id128,
  port: z.string().max(255),
  /** The volume's name if the session is at its own target. */
  name: volumeName.optional(),
  is: z.enum(["open", ...sessionEnds]),
});
export type SessionChange = z.infer<typeof sessionChange>;

export const holderCommands = {
  /** A portal reports sessions that have begun or ended. Returns the version that has them. */
  noteSessions: plainCommand(noteSessions, {
    by: asker,
    changes: z.array(sessionChange).max(sessionChangesMax).readonly(),
  }),
  /** Records that a host has none of its old sessions with a volume any more. */
  forgetHost: plainCommand(forgetHost, {
    uuid: id128.optional(),
    /** In the place of `uuid`: the name that deleted or destroyed volumes had. */
    name: volumeName.optional(),
    project: projectName.optional(),
    host: z.string().max(255),
  }),
};
type CommandOf<Type> = CommandIn<typeof holderCommands, Type>;

function noteSessions(state: ClusterState, { by, changes }: CommandOf<"noteSessions">): Applied {
  if (!isHeld(state, by)) {
    const message = `cannot note the sessions of brick ${by.brick}: boot ${by.boot} is not up`;
    return refuse(state, "not_now", message);
  }
  const table = new Map(holdersByVolume(state));
  let after = state;
  for (const change of changes) {
    const { uuid, port, name, is } = change;
    const volume = volumeByUuid(state, uuid);
    if (volume === undefined || (is === "open" && !mayHold(state, change))) continue;
    const holders = changedHolders(table.get(uuid) ?? [], change, by, state.wallTimeMs);
    table.set(uuid, holders);
    if (is === "open" || is === "lost") continue;
    // The end of a session can cross the forced command that fences it, and then says nothing of
    // the host's other paths.
    const isPortDone = holders.every((holder) => holder.port !== port);
    const isHostDone = is === "loggedOut" && !hasHost(holders, port);
    const hasStopped = ({ initiatorPort, uuid: known, isFenced }: OrphanedSession) =>
      (isPortDone && initiatorPort === port) ||
      (isHostDone && !(isFenced && known === uuid) && isOfHost(initiatorPort, port));
    after = withoutStopped(after, volume, name !== undefined, hasStopped);
  }
  return done({ ...after, holders: [...table.values()].flat() }, state.version + 1);
}

/** The holders of one volume after a change at the portal `by`. */
function changedHolders(
  holders: readonly Holder[],
  { uuid, port, is }: SessionChange,
  by: Pick<Holder, "brick" | "boot">,
  nowMs: number,
): readonly Holder[] {
  const own = holders.find((holder) => holder.port === port && holder.brick === by.brick);
  const others = holders.filter((holder) => holder !== own);
  const connected = others.filter(({ awaySinceMs }) => awaySinceMs === undefined);
  switch (is) {
    case "open": {
      const kept = others.filter((other) => other.port !== port || other.awaySinceMs === undefined);
      return [...kept, { uuid, port, ...by }];
    }
    case "lost":
      if (own === undefined || connected.some((other) => other.port === port)) return others;
      return [...others, { awaySinceMs: nowMs, ...own }];
    case "closed":
      return others;
    case "loggedOut":
      // The host is done, but cannot log out at a dead brick, or of what it had before a reboot.
      if (hasHost(connected, port)) return others;
      return others.filter((other) => !isOfHost(other.port, port));
  }
}

function hasHost(holders: readonly Holder[], port: string): boolean {
  return holders.some((holder) => isOfHost(holder.port, port));
}

/** A portal may report a session that has lost its volume since, or for which there is no space. */
export function mayHold(state: ClusterState, { uuid, port, name }: SessionChange): boolean {
  const volume = volumeByUuid(state, uuid);
  if (volume === undefined || (name ?? volume.name) !== volume.name) return false;
  const login = { initiator: initiatorNameOf(port), loopback: true };
  if (accessRule(state, volume, login) === "refused") return false;
  if (isOrphaned(state, port, volume.name, name !== undefined)) return false;
  return holderRefusal(state, volume, port) === null;
}

const overfull = new WeakMap<ClusterState, readonly Fill[]>();

/** Why the table has no space for the port, or null. A holder can always change its portal. */
export function holderRefusal(state: ClusterState, volume: VolumeRecord, port: string) {
  const holders = holdersOf(state, volume.uuid);
  if (holders.some((holder) => holder.port === port)) return null;
  const { what, max, advice } = limitsOfEach.holders;
  if (holders.length >= max) return `the limit on ${what} is ${max}; ${advice}`;
  return shareRefusal(state, volume);
}

/** Why the volume's project can have no further holder or orphan, or null. */
export function shareRefusal(state: ClusterState, volume: VolumeRecord): string | null {
  if (!overfull.has(state)) {
    const fills = fillsOf(state, limits.holders).filter(({ used, allowed }) => used >= allowed);
    overfull.set(state, fills);
  }
  const tenants = ["", tenantOf(volume) || looseHosts];
  const full = overfull.get(state)!.find(({ tenant }) => tenants.includes(tenant));
  if (full === undefined) return null;
  const texts = fillTexts(state, limits.holders, full);
  return `${texts.bound} is reached, with ${texts.figures}; ${texts.advice}`;
}

/** Exported so that the API can say beforehand what it forgets. */
export function forgetHost(state: ClusterState, command: CommandOf<"forgetHost">): Applied {
  const { uuid, name, project, host } = command;
  if (uuid === undefined) {
    const isForgotten = (orphan: OrphanedSession) =>
      orphan.volume === name &&
      isOfHost(orphan.initiatorPort, host) &&
      (project === undefined || orphan.project === project) &&
      volumeByUuid(state, orphan.uuid) === undefined;
    return done(
      withTable(
        state,
        state.orphans.filter((orphan) => !isForgotten(orphan)),
      ),
    );
  }
  const volume = volumeByUuid(state, uuid);
  if (volume === undefined) {
    return refuse(state, "unknown", `cannot forget ${host}: there is no volume ${uuid}`);
  }
  const own = holdersOf(state, uuid).filter(({ port }) => isOfHost(port, host));
  const away = own.filter(({ awaySinceMs }) => awaySinceMs !== undefined);
  const after = withoutStopped(state, volume, true, (it) => isOfHost(it.initiatorPort, host));
  if (away.length === 0) return done(after);
  return done({ ...after, holders: state.holders!.filter((holder) => !away.includes(holder)) });
}
