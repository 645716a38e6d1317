import { targetNameOf } from "../../brick/logical-unit/target-name.ts";
import { sameNexus, type UnitRecord } from "../../brick/logical-unit/unit-record.ts";
import type { SessionEnd, VolumeUse } from "../../brick/volume/holds.ts";
import type { Volume } from "../../brick/volume/volume.ts";
import type { TargetView } from "../login/authority.ts";
import type { LoginIdentity } from "../login/login-request.ts";
import {
  type AttachedUnit,
  addNexus,
  applyUnitRecord,
  initiatorPortOf,
  isRevoked,
  type LogicalUnit,
  makeLogicalUnit,
  type Nexus,
  queueAttention,
} from "../scsi/logical-unit.ts";
import { sense } from "../scsi/sense.ts";
import { lunsPerSessionMax, nexusLossRetriesMax, nexusLossRetryMs } from "../wire/limits.ts";
import { answerTasksAborted, cancelTasks, clearTasks } from "./abort-tasks.ts";
import { resumeTasks } from "./scsi-task.ts";
import type { PortalGroup, ScsiTask, Session } from "./session-state.ts";

/**
 * The logical units of a portal group, and how sessions are attached to them. There is one unit for
 * each volume, even if several targets and LUNs lead to it. A session has a nexus of its own at
 * each unit.
 */

/** The volumes that a session may use, by LUN, ascending. Empty if there is no such target. */
export function volumesOf(portalGroup: PortalGroup, identity: LoginIdentity): Map<number, Volume> {
  const view = portalGroup.authority.target(identity, identity.targetName);
  const volumes = new Map<number, Volume>();
  if (typeof view === "string") return volumes;
  const port = initiatorPortOf(identity);
  const luns = [...view.luns].sort(([a], [b]) => a - b).slice(0, lunsPerSessionMax);
  for (const [lun, name] of luns) {
    if (portalGroup.authority.isOrphaned(port, name, identity.targetName)) continue;
    const volume = portalGroup.directory.open(name);
    if (volume !== undefined) volumes.set(lun, volume);
  }
  return volumes;
}

/** Whether the initiator port has lost a volume of the target by a forced command. */
export function isOrphanOf(
  portalGroup: PortalGroup,
  identity: LoginIdentity,
  { luns }: TargetView,
): boolean {
  const port = initiatorPortOf(identity);
  return [...luns.values()].some((name) =>
    portalGroup.authority.isOrphaned(port, name, identity.targetName),
  );
}

export function attachLuns(session: Session, volumes: ReadonlyMap<number, Volume>): void {
  for (const [lun, volume] of volumes) {
    session.luns.set(lun, attach(session, volume));
    session.places.set(lun, volume.info.wwn);
  }
  session.lunList = [...session.luns.keys()].sort((a, b) => a - b);
  session.attachedUnits = session.lunList.map((lun) => session.luns.get(lun)!);
}

function attach(session: Session, volume: Volume): AttachedUnit {
  const { portalGroup, identity } = session;
  const unit = openUnit(portalGroup, volume);
  const nexus = addNexus(unit, initiatorPortOf(identity), session.questionsAsked);
  nexus.hold = portalGroup.holds.begin(useOf(identity, volume), () => resumeTasks(session));
  // Release a RESERVE(6) left from before this portal restarted, since its session was lost.
  if (holdsReserve6(unit, nexus)) releaseReserve6(portalGroup, unit, nexus, 0);
  return { unit, nexus };
}

export function useOf(identity: LoginIdentity, { info: { uuid, name } }: Volume): VolumeUse {
  const isByName = identity.targetName === targetNameOf(name);
  return { uuid, initiatorPort: initiatorPortOf(identity), name: isByName ? name : undefined };
}

function openUnit(portalGroup: PortalGroup, volume: Volume): LogicalUnit {
  const { uuid, name } = volume.info;
  const known = portalGroup.units.get(uuid);
  if (known !== undefined) {
    // The volume may have been renamed while sessions of a multi-LUN target kept its unit open.
    known.unit.targetName = targetNameOf(name);
    return known.unit;
  }
  const { tag: portalGroupTag } = portalGroup;
  const unit = makeLogicalUnit({ volume, targetName: targetNameOf(name), portalGroupTag });
  const watch = volume.watchUnit((record) => applyRecord(portalGroup, unit, record));
  portalGroup.units.set(uuid, { unit, watch });
  return unit;
}

/** Applies changes made to the unit through any portal: queues unit attentions, aborts tasks. */
function applyRecord(
  portalGroup: PortalGroup,
  unit: LogicalUnit,
  record: UnitRecord,
): Promise<void> {
  const begun: ScsiTask[] = [];
  for (const session of portalGroup.sessions.values()) {
    for (const task of session.tasks.values()) {
      // Tasks still queued for their CmdSN or behind a reset come after the change, and survive it.
      const isBegun = task.state !== "held" && task.state !== "fenced";
      if (isBegun && task.unit === unit) begun.push(task);
    }
  }
  const ended = applyUnitRecord(unit, record, new Set(begun.map(({ nexus }) => nexus!)));
  const silent = begun.filter(({ nexus }) => ended.get(nexus!) === "silent");
  const answered = begun.filter(({ nexus }) => ended.get(nexus!) === "answered");
  const parts = [
    new Promise<void>((resolve) => clearTasks(silent, resolve)),
    new Promise<void>((resolve) => answerTasksAborted(answered, resolve)),
  ];
  return Promise.all(parts).then(() => {});
}

/** Removes a session's nexus from the unit. Its tasks there must have finished. */
export function detach(
  portalGroup: PortalGroup,
  { unit, nexus }: AttachedUnit,
  end: SessionEnd,
): void {
  nexus.hold?.end(end);
  unit.nexuses.delete(nexus);
  if (holdsReserve6(unit, nexus)) releaseReserve6(portalGroup, unit, nexus, 0);
  if (unit.nexuses.size > 0) return;
  const { uuid } = unit.volume.info;
  const known = portalGroup.units.get(uuid);
  if (known?.unit !== unit) return;
  known.watch.stop();
  portalGroup.units.delete(uuid);
}

/** Whether the nexus holds a RESERVE(6), and no other session has the same nexus. */
function holdsReserve6(unit: LogicalUnit, nexus: Nexus): boolean {
  const { reserve6 } = unit.volume.unit().reservations;
  if (reserve6 === null || !sameNexus(reserve6, nexus.id)) return false;
  return ![...unit.nexuses].some((other) => other !== nexus && sameNexus(other.id, nexus.id));
}

/** SPC-2 §5.5.1: RESERVE(6) ends with its nexus. Retries while the cluster is unavailable. */
function releaseReserve6(
  portalGroup: PortalGroup,
  unit: LogicalUnit,
  nexus: Nexus,
  tried: number,
): void {
  void unit.volume.changeUnit({ type: "nexusLost", nexus: nexus.id }).then((changed) => {
    if (changed.ok) return;
    portalGroup.log(
      `iscsi: the reservation of ${nexus.id.initiatorPort} cannot be released now`,
      "warn",
    );
    if (tried >= nexusLossRetriesMax) return;
    portalGroup.clock.after(nexusLossRetryMs, () => {
      // If the initiator port has logged in again, it keeps the reservation.
      const live = portalGroup.units.get(unit.volume.info.uuid)?.unit.nexuses ?? [];
      if ([...live].some(({ id }) => sameNexus(id, nexus.id))) return;
      if (holdsReserve6(unit, nexus)) releaseReserve6(portalGroup, unit, nexus, tried + 1);
    });
  });
}

/**
 * Adds and removes units of a live session as its initiator's access has changed. Returns false if
 * no unit is left. Commands in flight at a removed unit are answered with TASK ABORTED, unless they
 * were done, and later ones with LOGICAL UNIT NOT SUPPORTED.
 */
export function refreshLuns(session: Session): boolean {
  const { portalGroup, identity, places } = session;
  const volumes = volumesOf(portalGroup, identity);
  for (const [lun, { info }] of volumes) {
    if ((places.get(lun) ?? info.wwn) !== info.wwn) volumes.delete(lun);
  }
  const kept: AttachedUnit[] = [];
  const added = new Map(volumes);
  let changed = false;
  for (const [lun, at] of session.luns) {
    const isSame = volumes.get(lun)?.info.uuid === at.unit.volume.info.uuid;
    if (isSame && !isRevoked(at.unit, at.nexus)) {
      added.delete(lun);
      kept.push(at);
      continue;
    }
    changed = true;
    session.luns.delete(lun);
    const tasks = [...session.tasks.values()].filter((task) => task.nexus === at.nexus);
    cancelTasks(tasks, () => detach(portalGroup, at, "lost"));
  }
  if (changed || added.size > 0) {
    attachLuns(session, added);
    for (const { nexus } of kept) queueAttention(nexus, sense.reportedLunsChanged);
  }
  resumeTasks(session);
  return volumes.size > 0;
}
