import { solicitedBytesMax, solicitStallMs } from "../wire/limits.ts";
import type { ScsiTask, Session } from "./session-state.ts";
import { missingBytesOf, sendR2ts } from "./transfer.ts";

/**
 * If all large writes were asked for their data at once, they would all be complete at about the
 * same time, and the host's link would idle while they are stored. So they take turns: the oldest
 * are asked first, within a window of bytes. A write that has been asked once is never held back.
 */

/** Asks for the task's missing data, now or when it is its turn. */
export function solicitData(task: ScsiTask): void {
  const { session } = task;
  if (task.unsolicited) return;
  if (task.r2tSn > 0) sendR2ts(task);
  else {
    if (session.soliciting.size === 0) session.dataOutMs = session.portalGroup.clock.nowMs();
    session.soliciting.add(task);
    passTurns(session);
  }
}

/** Asks the next tasks, as far as others have got their data, failed or been aborted. */
export function passTurns({ soliciting }: Session): void {
  if (soliciting.size === 0) return;
  let awaitedBytes = 0;
  for (const task of soliciting) {
    if (awaitedBytes >= solicitedBytesMax) return;
    if (!wantsData(task)) soliciting.delete(task);
    else {
      sendR2ts(task);
      awaitedBytes += missingBytesOf(task);
    }
  }
}

/** A host that does not send what it was asked for must not hold up its other writes. */
export function skipStalledTurns(session: Session, nowMs: number): void {
  const { soliciting, dataOutMs, connection } = session;
  if (soliciting.size === 0 || nowMs - dataOutMs < solicitStallMs) return;
  for (const task of soliciting) if (wantsData(task)) sendR2ts(task);
  soliciting.clear();
  connection.wake();
}

function wantsData(task: ScsiTask): boolean {
  const willRun = task.earlyStatus === null && task.failure === null && !task.damaged;
  return task.state === "receiving" && willRun && missingBytesOf(task) > 0;
}
