import { scsiStatus } from "../scsi/sense.ts";
import { admitTasks, advanceTask, removeTask } from "./scsi-task.ts";
import type { ScsiTask, Session } from "./session-state.ts";

/**
 * The ways to abort commands. A running command can still change the volume, so each function calls
 * `settled` only when none of its tasks can have an effect any more.
 */

/** Aborts tasks without sending their responses. */
export function abortTasks(tasks: readonly ScsiTask[], settled: () => void): void {
  const partDone = countDown(2, settled);
  for (const task of tasks) task.aborted = true;
  cancelTasks(tasks, partDone);
  for (const task of tasks) {
    if (task.state !== "running" && task.state !== "ended") removeTask(task);
  }
  for (const session of new Set(tasks.map((task) => task.session))) {
    if (session.ended) continue;
    admitTasks(session);
    session.connection.wake();
  }
  partDone();
}

/**
 * Aborts tasks for another initiator, without TASK ABORTED status (TAS 0). A command that completes
 * anyway still gets its response, or its initiator would keep waiting.
 */
export function clearTasks(tasks: readonly ScsiTask[], settled: () => void): void {
  const partDone = countDown(2, settled);
  const running = tasks.filter((task) => task.state === "running");
  const others = tasks.filter((task) => task.state !== "running");
  for (const task of running) task.cleared = true;
  abortTasks(others, partDone);
  cancelTasks(running, partDone);
}

/**
 * Aborts tasks at another initiator's request when TAS is 1. Each completes with TASK ABORTED
 * (SAM-5 §5.3.1), unless it has finished by then. A task that has not started never will.
 */
export function answerTasksAborted(tasks: readonly ScsiTask[], settled: () => void): void {
  const sessions = new Set<Session>();
  for (const task of tasks) {
    if (task.state === "running") continue;
    task.earlyStatus = scsiStatus.taskAborted;
    sessions.add(task.session);
    if (task.state === "deferred") task.state = "receiving";
    if (task.state === "receiving") advanceTask(task);
  }
  for (const session of sessions) if (!session.ended) session.connection.wake();
  cancelTasks(tasks, settled);
}

/** Cancels the running tasks. Each is answered with its actual outcome. */
export function cancelTasks(tasks: readonly ScsiTask[], settled: () => void): void {
  const running = tasks.filter((task) => task.state === "running");
  const partDone = countDown(running.length + 1, settled);
  for (const task of running) {
    task.onSettled ??= [];
    task.onSettled.push(partDone);
    task.volumeTask?.cancel();
  }
  partDone();
}

/** Returns a function that calls `done` on its `count`th call. */
function countDown(count: number, done: () => void): () => void {
  let left = count;
  return () => {
    left -= 1;
    if (left === 0) done();
  };
}

/** Resumes requests queued behind a task management request, until another one blocks them. */
export function dropFence(session: Session): void {
  const waiting = session.fence ?? [];
  session.fence = null;
  for (const [at, action] of waiting.entries()) {
    if (session.ended) return;
    if (session.fence !== null) {
      (session.fence as (() => void)[]).push(...waiting.slice(at));
      return;
    }
    action();
  }
}
