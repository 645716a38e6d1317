import {
  brickOf,
  type ClusterState,
  isReachable,
  keptVolumes,
  type SnapshotRecord,
  type VolumeRecord,
  volumeByUuid,
} from "../../../brick/cluster/cluster-state.ts";
import { mirrorOf } from "../../../brick/cluster/records/mirrors.ts";
import { isRevokedSince } from "../../../brick/logical-unit/notices.ts";
import {
  changeUnit as decide,
  type UnitChange,
  type UnitEvent,
} from "../../../brick/logical-unit/unit-changes.ts";
import { newUnit, type UnitRecord } from "../../../brick/logical-unit/unit-record.ts";
import type { BrickNumber } from "../../../brick/sizes.ts";
import { type Applied, answer, type CommandFault, done, refuse } from "../command-result.ts";
import { type CommandIn, counter, id128, leaderCommand, plainCommand } from "../command-row.ts";
import { isCrowded } from "../limits/shares.ts";
import { bytesOf, looseHosts, tenantOf } from "../limits/usage.ts";
import { unitChange } from "./unit-change-schema.ts";

/** Changes to the SCSI state of volumes, caused by initiators, brick failures and power loss. */

export const unitCommands = {
  /**
   * Changes the SCSI state that all portals share, such as reservations, and returns an outcome.
   * `noticeNext` is that of the unit when the host's command began.
   */
  changeUnit: plainCommand(changeUnit, {
    uuid: id128,
    change: unitChange,
    noticeNext: counter.optional(),
  }),
  /** The leader has heard from a brick that kept running, so the cluster did not lose power. */
  ruleOutPowerLoss: leaderCommand(ruleOutPowerLoss, {}),
};
type CommandOf<Type> = CommandIn<typeof unitCommands, Type>;

function changeUnit(state: ClusterState, command: CommandOf<"changeUnit">): Applied {
  const { uuid, change } = command;
  const volume = volumeByUuid(state, uuid);
  if (volume === undefined) {
    const message = `cannot change the unit of volume ${uuid}: there is none, or it was deleted`;
    return refuse(state, "unknown", message);
  }
  // A power loss that is confirmed later would clear this reservation, so refuse until it is known.
  if (mayHaveLostPower(state)) {
    const message = `cannot change the unit of volume ${volume.name} yet: the bricks have just started; try again shortly`;
    return refuse(state, "not_now", message);
  }
  const before = state.units[uuid] ?? newUnit;
  const { noticeNext = before.noticeNext } = command;
  // A frozen portal may submit a host's SANITIZE or PREEMPT long after that host was denied.
  const nexus = "nexus" in change && change.type !== "nexusLost" ? change.nexus : null;
  if (nexus !== null && isRevokedSince(before, nexus, noticeNext)) {
    const message = `cannot change the unit of volume ${volume.name}: the host has lost its access`;
    return refuse(state, "stale", message);
  }
  // An unencrypted volume has no key for a cryptographic erase to destroy.
  if (isCryptoErase(change) && volume.keyDomain === undefined) {
    return answer(state, "invalid_field", before.version);
  }
  const { record, outcome } = decide(before, change, targetPorts(state));
  if (change.type === "sanitizeStart" && outcome === "done" && isShared(state, volume)) {
    return answer(state, "data_shared", before.version);
  }
  const fitting = withinShare(state, tenantOf(volume) || looseHosts, before, record);
  if (fitting === null) return answer(state, "insufficient_registration_resources", before.version);
  return answer(withUnit(state, uuid, before, fitting), outcome, record.version);
}

/** A unit may always have this much, about ten registrations, whatever other hosts have done. */
const unitBytesFree = 2048;
/** Old notices give way long before anything is refused. */
const noticesFillMax = 0.5;

/**
 * Keeps hosts from filling the cluster state. A reset or a PREEMPT must never be refused, so it
 * drops the older notices instead, as notices.ts allows. Returns null to refuse a registration.
 */
function withinShare(state: ClusterState, tenant: string, before: UnitRecord, after: UnitRecord) {
  if (after === before || bytesOf(after) <= unitBytesFree) return after;
  if (!isCrowded(state, tenant, noticesFillMax)) return after;
  const notices = after.notices.filter(({ sequence }) => sequence >= before.noticeNext);
  const lean = { ...after, notices };
  const isAdding =
    after.reservations.registrations.length > before.reservations.registrations.length;
  return isAdding && bytesOf(lean) > unitBytesFree && isCrowded(state, tenant) ? null : lean;
}

/**
 * Whether snapshots, recovery points, clones or a mirror share the volume's data, or a restore is
 * still reading it from a backup. A sanitize could not erase such data.
 */
function isShared(state: ClusterState, { uuid, family, restore }: VolumeRecord): boolean {
  const isIn = ({ volumes }: Pick<SnapshotRecord, "volumes">) => volumes[uuid] !== undefined;
  return (
    restore !== undefined ||
    mirrorOf(state, uuid) !== undefined ||
    state.snapshots.some(isIn) ||
    Object.values(state.pendingSnapshots).some(isIn) ||
    (state.journals[uuid]?.lines.length ?? 0) > 0 ||
    keptVolumes(state).some((other) => other.family === family && other.uuid !== uuid)
  );
}

function isCryptoErase(change: UnitChange): boolean {
  return change.type === "sanitizeStart" && change.method === "crypto";
}

/**
 * Refuses a SCSI state change from a brick whose latest start is not yet in the cluster state.
 * Until then it is unknown whether the cluster lost power.
 */
export function earlyRefusal(
  state: ClusterState,
  { brick: number, boot }: { readonly brick: BrickNumber; readonly boot: number },
  command: { readonly type: string },
): CommandFault | null {
  if (command.type !== "changeUnit") return null;
  const brick = brickOf(state, number);
  if (isReachable(brick) && brick!.boot === boot) return null;
  const message = `cannot change a unit for brick ${number} yet: boot ${boot} is not announced; try again shortly`;
  return { code: "not_now", message };
}

/** Updates every volume's SCSI state for the loss of all sessions at the brick's portal. */
export function withoutPort(state: ClusterState, targetPort: BrickNumber): ClusterState {
  return withEventForAll(state, { type: "portLost", targetPort });
}

/**
 * Detects that the whole cluster lost power. A survivor, a brick that kept running, shows that it
 * did not. (A new leader waits briefly for one; see `awaitsSurvivor` in membership.ts.) If all
 * running bricks have restarted, every unit gets the SCSI effects of a power loss.
 */
export function afterPowerLoss(state: ClusterState): ClusterState {
  if (!mayHaveLostPower(state) || hasSurvivor(state)) return state;
  return withEventForAll(withoutDoubt(state), { type: "powerLost" });
}

function ruleOutPowerLoss(state: ClusterState): Applied {
  if (!mayHaveLostPower(state)) {
    return refuse(state, "no_change", "a power loss is ruled out already");
  }
  if (!hasSurvivor(state)) {
    return refuse(
      state,
      "not_now",
      "no brick has kept running, so the cluster may have lost power",
    );
  }
  return done(withoutDoubt(state));
}

/**
 * Whether a brick has restarted, and a cluster-wide power loss is not yet confirmed or ruled out.
 */
export function mayHaveLostPower(state: ClusterState): boolean {
  return Object.values(state.bricks).some((brick) => isReachable(brick) && brick.isPowerInDoubt);
}

function hasSurvivor(state: ClusterState): boolean {
  return Object.values(state.bricks).some((brick) => isReachable(brick) && !brick.isPowerInDoubt);
}

function withoutDoubt(state: ClusterState): ClusterState {
  const bricks = Object.values(state.bricks).map((brick) =>
    brick.isPowerInDoubt ? { ...brick, isPowerInDoubt: false } : brick,
  );
  return { ...state, bricks: Object.fromEntries(bricks.map((brick) => [brick.number, brick])) };
}

function targetPorts(state: ClusterState): BrickNumber[] {
  const bricks = Object.values(state.bricks).filter((brick) => brick.status !== "removed");
  return bricks.map((brick) => brick.number);
}

/** Updates the logical unit of a volume that was undeleted. */
export function restoredUnit(state: ClusterState, uuid: string): ClusterState {
  const before = state.units[uuid];
  if (before === undefined) return state;
  const { record } = decide(before, { type: "restored" }, targetPorts(state));
  return withUnit(state, uuid, before, record);
}

/** Updates the logical unit of a volume that was rolled back, so that initiators are notified. */
export function rolledBackUnit(state: ClusterState, uuid: string): ClusterState {
  const before = state.units[uuid] ?? newUnit;
  const { record } = decide(before, { type: "rolledBack" }, targetPorts(state));
  return withUnit(state, uuid, before, record);
}

/** Aborts the commands that a host has in flight, at every portal. Null stands for all hosts. */
export function revokedUnit(state: ClusterState, uuid: string, host: string | null): ClusterState {
  const before = state.units[uuid] ?? newUnit;
  const { record } = decide(before, { type: "revoked", host }, targetPorts(state));
  return withUnit(state, uuid, before, record);
}

function withEventForAll(state: ClusterState, event: UnitEvent): ClusterState {
  let after = state;
  const ports = targetPorts(state);
  for (const [uuid, before] of Object.entries(state.units)) {
    after = withUnit(after, uuid, before, decide(before, event, ports).record);
  }
  return after;
}

function withUnit(
  state: ClusterState,
  uuid: string,
  before: UnitRecord,
  after: UnitRecord,
): ClusterState {
  return before === after ? state : { ...state, units: { ...state.units, [uuid]: after } };
}
