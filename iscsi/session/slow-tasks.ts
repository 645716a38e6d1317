import { slowCommandMs } from "../../brick/volume/slow-commands.ts";
import { isBackedUp } from "./scsi-task.ts";
import type { ScsiTask, Session } from "./session-state.ts";

/** Reports the session's oldest task if it is slow. The volume logs waits in the cluster. */
export function noteSlowTask({ tasks, identity, portalGroup }: Session, nowMs: number): void {
  const [task] = tasks.values();
  if (task?.unit == null || nowMs - task.receivedMs < slowCommandMs) return;
  const [host, volume] = [identity.initiatorName, task.unit.volume.info.name];
  const opcode = `0x${task.cdb.toString("hex", 0, 1)}`;
  portalGroup.trace("iscsi.slow", { host, volume, opcode, state: task.state });
  const cause = waitInSession(task, host);
  if (cause === null) return;
  portalGroup.slow.note({ volume, command: "command", sinceMs: task.receivedMs }, () => cause);
}

function waitInSession(task: ScsiTask, host: string): string | null {
  const { state, session } = task;
  if (session.paused.has(task)) {
    if (session.probeTag !== null) return `host ${host} to answer a ping`;
    return `the cluster to record the session of host ${host}`;
  }
  if (state === "receiving") return `host ${host} to send its data`;
  if (state === "held") return `host ${host} to send a command with an earlier CmdSN`;
  if (state === "fenced") return `a reset that host ${host} has asked for`;
  return isBackedUp(session.connection) ? `host ${host} to read answers` : null;
}
