import { type ScsiResult, tryAgain } from "../scsi/command.ts";
import { deferPauseMs } from "../wire/limits.ts";
import { serialLess } from "../wire/serial32.ts";
import { sendPing } from "./outgoing-pdus.ts";
import type { ScsiTask, Session } from "./session-state.ts";

/**
 * A volume can be unavailable for hours, and initiators retry BUSY only a few times: QEMU reports
 * an I/O error after seven. So the portal keeps such a command open, and retries it itself.
 *
 * A host's retry would prove that it has not given the command up and written elsewhere since. The
 * portal gets the same proof by a ping: it retries only once the host has answered one that was
 * sent after the failure. Meanwhile the command has no operation in flight, so an abort ends it at
 * once. The command window bounds the deferred commands, and the host decides how long they wait.
 */

/**
 * A host that follows ALUA gets BUSY, because its multipath layer tries other paths and queues I/O.
 * A command that stayed open would time out there, and could lead to a reset for all hosts.
 */
export function getsBusy(session: Session): boolean {
  return session.questionsAsked.has("portGroups");
}

/**
 * A failed attempt may have landed. A retried COMPARE AND WRITE would then report a miscompare for
 * a lock that it has taken. So only the host repeats such a command, knowing that it does.
 */
export function mayDefer({ session, volumeTask, row }: ScsiTask, result: ScsiResult): boolean {
  if (result !== tryAgain || row!.isUnrepeatable) return false;
  return !volumeTask!.cancelled && !getsBusy(session);
}

export function deferTask(task: ScsiTask): void {
  const { session } = task;
  task.state = "deferred";
  task.deferredAtTag = session.lastTransferTag;
  // The failed attempt gives pooled memory back whenever it has settled.
  if (task.dataOutMemory !== null) task.dataOut = [Buffer.concat(task.dataOut)];
  task.dataOutMemory = null;
  if (session.isPingDue) return;
  session.isPingDue = true;
  session.portalGroup.clock.after(deferPauseMs, () => {
    session.isPingDue = false;
    if (session.ended || session.loggingOut) return;
    sendPing(session);
    session.connection.wake();
  });
}

/** The tasks that were deferred before the ping with this transfer tag was sent. */
export function deferredBefore(session: Session, pingTag: number): ScsiTask[] {
  return [...session.tasks.values()].filter(
    ({ state, deferredAtTag }) => state === "deferred" && serialLess(deferredAtTag, pingTag),
  );
}
