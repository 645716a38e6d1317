import { pauseMsMax, silenceMsMax } from "../wire/limits.ts";
import { sendPing } from "./outgoing-pdus.ts";
import type { ScsiTask, Session } from "./session-state.ts";

/**
 * A command that has its data may still have to wait:
 *
 * - until its session is a holder of the volume, so that the cluster knows every host which has
 *   seen the disk;
 * - after a long silence, until the host answers a new ping. The network or this portal may have
 *   held a write while the host gave the connection up, and wrote newer data through another one.
 */

/** Pauses the task if it may not run yet. A unit's later tasks queue up behind it. */
export function mustPause(task: ScsiTask): boolean {
  const { paused, portalGroup } = task.session;
  if (isBlocked(task) || (paused.size > 0 && isBehindPaused(task))) {
    if (!paused.has(task)) paused.set(task, portalGroup.clock.nowMs());
    return true;
  }
  if (paused.size > 0) paused.delete(task);
  return false;
}

function isBlocked({ session, nexus, lun, reads, row }: ScsiTask): boolean {
  if (nexus === null || session.luns.get(lun!)?.nexus !== nexus) return false;
  if (!reads && awaitsProbe(session)) return true;
  // INQUIRY and REPORT LUNS tell nothing of the data, and must work without a quorum.
  return !row?.runWithoutUnit && nexus.hold?.isRecorded() === false;
}

/** Whether the host must first answer a ping. Sends one if the host has fallen silent. */
function awaitsProbe(session: Session): boolean {
  const { connection, portalGroup } = session;
  if (session.probeTag !== null) return true;
  if (portalGroup.clock.nowMs() - connection.lastReceivedMs <= silenceMsMax) return false;
  session.probeTag = sendPing(session);
  connection.wake();
  return true;
}

function isBehindPaused(task: ScsiTask): boolean {
  if (task.row?.runWithoutUnit) return false;
  for (const other of task.session.paused.keys()) {
    if (other === task) return false;
    if (other.nexus === task.nexus) return true;
  }
  return false;
}

export function isPausedTooLong(task: ScsiTask, nowMs: number): boolean {
  return nowMs - (task.session.paused.get(task) ?? nowMs) > pauseMsMax;
}
