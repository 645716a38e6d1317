import {
  type ClusterState,
  isHeld,
  type VolumeRecord,
  volumeByUuid,
} from "../../../brick/cluster/cluster-state.ts";
import { type Holder, holdersByVolume, holdersOf } from "../../../brick/cluster/holders.ts";
import type { OrphanedSession } from "../../../brick/cluster/orphans.ts";
import { isClosedToHosts, mirrorOf } from "../../../brick/cluster/records/mirrors.ts";
import { initiatorNameOf } from "../../../brick/logical-unit/iscsi-name.ts";
import { hasFeature } from "../../../brick/rpc/feature-level.ts";
import { accessRule } from "./access.ts";
import { shareRefusal } from "./holder-commands.ts";
import { withOrphans, withTable } from "./orphans.ts";
import { revokedUnit } from "./unit-commands.ts";

/**
 * Many commands can take a volume from its hosts, and each could forget to end their sessions. So
 * none of them does: after every command, this compares each held volume with what it was. That
 * also covers a host that logs in between the operator's check and the command.
 */
export function withHoldersFollowing(before: ClusterState, after: ClusterState): ClusterState {
  if (!hasFeature(before, "holders")) return after;
  let state = before.bricks === after.bricks ? after : withAbsences(after);
  if (before.volumes === after.volumes && before.mirrors === after.mirrors) return state;
  const orphaned = before.orphans.map(({ uuid }) => uuid);
  for (const uuid of new Set([...holdersByVolume(before).keys(), ...orphaned])) {
    const [old, now] = [volumeByUuid(before, uuid), volumeByUuid(after, uuid)];
    if (old === undefined) continue;
    const holders = holdersOf(state, uuid);
    if (now?.name !== old.name) state = withoutHolders(state, old, holders);
    else if (isReplaced(before, after, old, now)) state = withFence(state, old);
    else if (now !== old) state = withAccessFollowing(before, state, old, now);
  }
  return state;
}

/** Fences the holders that are denied. Those that lose a LUN must not find another volume there. */
function withAccessFollowing(
  before: ClusterState,
  after: ClusterState,
  old: VolumeRecord,
  now: VolumeRecord,
): ClusterState {
  const isDenied = ({ port }: Holder) =>
    [true, false].some((loopback) => {
      const login = { initiator: initiatorNameOf(port), loopback };
      const [was, is] = [accessRule(before, old, login), accessRule(after, now, login)];
      return was !== "refused" && is === "refused";
    });
  const hasLostLun = ({ port }: Holder) => {
    const [had, has] = [old, now].map(({ access }) => access[initiatorNameOf(port)]?.lun ?? null);
    return had !== null && had !== has;
  };
  const denied = holdersOf(after, old.uuid).filter(isDenied);
  const state = withoutHolders(after, old, denied, { isFenced: true });
  const moved = holdersOf(state, old.uuid).filter(hasLostLun);
  if (moved.length === 0) return state;
  // At the limit, the record of the old LUN takes the holder's place.
  if (shareRefusal(state, old) !== null) return withoutHolders(state, old, moved);
  return withOrphans(state, old, portsOf(moved));
}

/** Whether the data are no longer those that hosts know, or a mirror will overwrite them. */
function isReplaced(
  before: ClusterState,
  after: ClusterState,
  old: VolumeRecord,
  now: VolumeRecord,
): boolean {
  const follows = (state: ClusterState) => mirrorOf(state, old.uuid)?.role === "secondary";
  if (follows(after) && !follows(before)) return true;
  // A host that waits at a secondary for the failover has read nothing.
  if (isClosedToHosts(before, old.uuid)) return false;
  return now.branch !== old.branch || now.sizeBytes < old.sizeBytes;
}

/** Bars all sessions that know the volume's data from it, and aborts their commands. */
export function withFence(state: ClusterState, volume: VolumeRecord): ClusterState {
  const { uuid, name } = volume;
  // A session gets its volume back when a deletion or a rename is undone. If the volume has another
  // name now, its host may use it there on purpose, so the session only loses that way back.
  const orphans = state.orphans.map((orphan): OrphanedSession => {
    if (orphan.uuid !== uuid || orphan.isFenced) return orphan;
    const mayReturn = orphan.volume === name || orphan.lun !== null;
    return mayReturn ? { ...orphan, isFenced: true } : { ...orphan, uuid: "" };
  });
  const holders = holdersOf(state, uuid);
  const after = withoutHolders(withTable(state, orphans), volume, holders, { isFenced: true });
  if (holders.length === 0) return after;
  return revokedUnit(after, uuid, null);
}

function withoutHolders(
  state: ClusterState,
  volume: VolumeRecord,
  ended: readonly Holder[],
  terms: Pick<OrphanedSession, "isFenced"> = {},
): ClusterState {
  if (ended.length === 0) return state;
  const gone = new Set(ended);
  const holders = state.holders!.filter((holder) => !gone.has(holder));
  return withOrphans({ ...state, holders }, volume, portsOf(ended), terms);
}

function portsOf(holders: readonly Holder[]): string[] {
  return [...new Set(holders.map(({ port }) => port))];
}

/** The hosts of a brick that is down or has restarted are away, unless they have moved on. */
function withAbsences(state: ClusterState): ClusterState {
  const isCutOff = (holder: Holder) => holder.awaySinceMs === undefined && !isHeld(state, holder);
  if (!state.holders?.some(isCutOff)) return state;
  const hasMoved = ({ uuid, port }: Holder) =>
    holdersOf(state, uuid).some(
      (other) => other.port === port && other.awaySinceMs === undefined && !isCutOff(other),
    );
  const holders = state.holders.flatMap((holder) => {
    if (!isCutOff(holder)) return holder;
    return hasMoved(holder) ? [] : { ...holder, awaySinceMs: state.wallTimeMs };
  });
  return { ...state, holders };
}
