import { assert } from "../../brick/assert.ts";
import { stage } from "../../brick/metrics/stage-times.ts";
import { VolumeTask } from "../../brick/volume/volume.ts";
import { refused, type ScsiCommand, type ScsiResult, withStatus } from "../scsi/command.ts";
import { findCommand } from "../scsi/command-table.ts";
import { runCommand } from "../scsi/device-server.ts";
import { type AttachedUnit, initiatorPortOf, isRevoked } from "../scsi/logical-unit.ts";
import { scsiStatus, sense } from "../scsi/sense.ts";
import {
  lunDataBytesMin,
  memoryWaitMsMax,
  sessionDataBytesMax,
  unsentBytesMax,
} from "../wire/limits.ts";
import { decodeLun } from "../wire/lun.ts";
import { dataOut, scsiCommand } from "../wire/pdu.ts";
import type { Pdu } from "../wire/pdu-stream.ts";
import { serialAdd } from "../wire/serial32.ts";
import { passTurns, solicitData } from "./data-turns.ts";
import { deferredBefore, deferTask, getsBusy, mayDefer } from "./deferred-tasks.ts";
import { mustPause } from "./paused-tasks.ts";
import { ResultSender } from "./result-sender.ts";
import { type Connection, type ScsiTask, type Session, taskAttribute } from "./session-state.ts";
import { acceptDataOut, acceptImmediateData, hasAllData } from "./transfer.ts";

/** The life cycle of a SCSI command in the target, from its PDU to its status. */

/** Smaller transfers are queries about the unit, not reads or writes, and are not timed. */
const timedBytesMin = 512;

/** Creates a task from a command PDU and its immediate data. */
export function makeTask(session: Session, pdu: Pdu, cdb: Buffer): ScsiTask {
  const fields = scsiCommand.fields;
  const { bhs } = pdu;
  const lunHigh = fields.lunHigh.get(bhs);
  const lunLow = fields.lunLow.get(bhs);
  const lun = decodeLun(lunHigh, lunLow);
  const attached = lun === undefined ? undefined : session.luns.get(lun);
  const row = attached === undefined ? undefined : findCommand(cdb);
  const reads = fields.read.get(bhs);
  const writes = fields.write.get(bhs);
  const expectedLength = fields.expectedLength.get(bhs);
  const expectedBytes = reads || writes ? expectedLength : 0;
  const wantedBytes = attached === undefined ? 0 : (row?.dataOutBytes?.(attached.unit, cdb) ?? 0);
  const task: ScsiTask = {
    session,
    unit: attached?.unit ?? null,
    nexus: attached?.nexus ?? null,
    luns: session.lunList,
    attachedUnits: row?.namesUnits ? unitsOfPort(session) : session.attachedUnits,
    queriesTasks: session.parameters.protocolLevel >= 2,
    row,
    cdb,
    tag: fields.initiatorTaskTag.get(bhs),
    lunHigh,
    lunLow,
    lun,
    immediate: fields.immediate.get(bhs),
    attribute: fields.attribute.get(bhs),
    reads,
    writes,
    cmdSn: fields.cmdSn.get(bhs),
    expectedBytes,
    wantedBytes,
    costBytes: Math.min(expectedBytes + (row?.workBytes ?? 0), sessionDataBytesMax),
    receivedMs: session.connection.lastReceivedMs,
    dataOut: [],
    dataOutMemory: null,
    dataOutBytes: 0,
    gatherBuffer: null,
    receivedBytes: 0,
    unsolicited: writes && !fields.final.get(bhs),
    dataSn: 0,
    r2ts: [],
    r2tSn: 0,
    r2tOffset: 0,
    state: "held",
    deferredAtTag: 0,
    aborted: false,
    cleared: false,
    earlyStatus: null,
    failure: null,
    damaged: false,
    volumeTask: null,
    clock: session.portalGroup.clock,
    onSettled: null,
  };
  if (task.unsolicited && session.parameters.initialR2t) {
    task.failure = sense.unexpectedUnsolicitedData;
  }
  task.failure ??= acceptImmediateData(task, pdu);
  // The command set has no bidirectional commands: SBC-4 has made them obsolete.
  if (reads && writes) task.failure ??= sense.invalidInformationUnit;
  // The command needs data, but the initiator announced that it sends none.
  if (wantedBytes > 0 && !writes) task.failure ??= sense.invalidInformationUnit;
  return task;
}

/**
 * ESXi has a session for each datastore, and copies between them. Anybody can claim a name, and a
 * grant's own secret opens one volume. So only sessions that have proven the host's secret count.
 *
 * They must also share their ISID, as those of ESXi do. Linux and QEMU take a new one for each
 * session, and may pass on a guest's commands, which must not reach the disks of other guests.
 */
function unitsOfPort(own: Session): readonly AttachedUnit[] {
  const isOfPort = (session: Session) =>
    session.proven &&
    session.provenGrantId === undefined &&
    !session.ended &&
    initiatorPortOf(session.identity) === initiatorPortOf(own.identity) &&
    session.identity.isOwner === own.identity.isOwner &&
    session.connection.address === own.connection.address;
  if (!isOfPort(own)) return own.attachedUnits;
  const others = [...own.portalGroup.sessions.values()].filter((it) => it !== own && isOfPort(it));
  return [own, ...others].flatMap(({ attachedUnits }) => attachedUnits);
}

/** Called when the task's CmdSN is due: queues the task, and starts it if it is first. */
export function queueTask(task: ScsiTask): void {
  const { session } = task;
  if (task.state !== "held" && task.state !== "fenced") return;
  if (session.fence !== null) {
    task.state = "fenced";
    session.fence.push(() => queueTask(task));
    return;
  }
  task.state = "waiting";
  if (task.attribute === taskAttribute.headOfQueue) session.waiting.unshift(task);
  else session.waiting.push(task);
  admitTasks(session);
}

/** Starts waiting tasks, each LUN's in order, as far as memory and ORDERED commands allow. */
export function admitTasks(session: Session): void {
  for (let task = nextToAdmit(session); task !== null; task = nextToAdmit(session)) {
    session.waiting.splice(session.waiting.indexOf(task), 1);
    session.admittedTasks += 1;
    session.admittedBytes += task.costBytes;
    session.portalGroup.freeDataBytes -= task.costBytes;
    session.orderedAdmitted = task.attribute === taskAttribute.ordered;
    task.state = "receiving";
    advanceTask(task);
  }
  passTurns(session);
}

/** Answers count against the portal's budget until the socket has taken them. */
export function noteUnsent(connection: Connection, bytes: number): void {
  connection.portalGroup.freeDataBytes += connection.unsentBytes - bytes;
  connection.unsentBytes = bytes;
}

/** Whether the host must read its answers before another command starts. */
export function isBackedUp({ unsentBytes, portalGroup: { freeDataBytes } }: Connection): boolean {
  return unsentBytes > Math.min(unsentBytesMax, Math.max(lunDataBytesMin, freeDataBytes));
}

function nextToAdmit(session: Session): ScsiTask | null {
  if (session.orderedAdmitted || isBackedUp(session.connection)) return null;
  let passedLuns: Set<ScsiTask["lun"]> | undefined;
  for (const task of session.waiting) {
    if (session.admittedTasks === 0) return task;
    if (task.attribute === taskAttribute.ordered) return null;
    if (passedLuns?.has(task.lun)) continue;
    if (session.admittedBytes + task.costBytes > sessionDataBytesMax) return null;
    if (fitsInShare(task)) return task;
    const waitedMs = session.portalGroup.clock.nowMs() - task.receivedMs;
    if (waitedMs > memoryWaitMsMax && getsBusy(session)) {
      task.earlyStatus ??= scsiStatus.busy;
      return task;
    }
    (passedLuns ??= new Set()).add(task.lun);
  }
  return null;
}

/**
 * A session may hold twice the memory that it leaves free in the portal, so busy sessions end up
 * with equal shares (Choudhury and Hahne, "Dynamic queue length thresholds for shared-memory packet
 * switches", 1998). Each LUN has a least share, which stuck commands of others cannot take.
 */
function fitsInShare({ session, lun, costBytes }: ScsiTask): boolean {
  const leftBytes = session.portalGroup.freeDataBytes - costBytes;
  if (session.admittedBytes + costBytes <= Math.max(lunDataBytesMin, 2 * leftBytes)) return true;
  let heldBytes = 0;
  for (const other of session.tasks.values()) {
    if (other.lun === lun && isAdmitted(other)) heldBytes += other.costBytes;
  }
  return heldBytes === 0 || heldBytes + costBytes <= lunDataBytesMin;
}

function isAdmitted({ state }: ScsiTask): boolean {
  return state === "receiving" || state === "running" || state === "deferred";
}

/**
 * Passes Data-Out to its task. Data without a task were in flight when the task ended, and are
 * dropped. After a digest error, the task fails once all requested data have arrived (§7.8).
 */
export function receiveDataOut(session: Session, pdu: Pdu, isDamaged = false): void {
  const task = session.tasks.get(dataOut.fields.initiatorTaskTag.get(pdu.bhs));
  if (task === undefined || task.state === "running" || task.state === "deferred") return;
  if (isDamaged) task.damaged = true;
  task.failure ??= acceptDataOut(task, pdu);
  if (session.soliciting.has(task)) session.dataOutMs = session.portalGroup.clock.nowMs();
  if (task.state === "receiving") advanceTask(task);
  passTurns(session);
}

/** Runs the command if all its data have arrived, or requests more with R2Ts. */
export function advanceTask(task: ScsiTask): void {
  assert(task.state === "receiving", "a command runs once, and only after its admission");
  if (task.earlyStatus !== null) {
    // RFC 7143 §11.4.2: no response before all requested data have arrived.
    if (task.unsolicited || task.r2ts.length > 0) return;
    task.state = "running";
    finishTask(task, withStatus(task.earlyStatus));
    return;
  }
  if (task.failure === null && task.damaged) {
    if (task.unsolicited || task.r2ts.length > 0) return;
    task.failure = sense.protocolServiceCrcError;
  }
  if (task.failure === null && !hasAllData(task)) {
    solicitData(task);
    return;
  }
  if (task.failure === null && mustPause(task)) return;
  task.state = "running";
  assert(
    task.attribute !== taskAttribute.ordered || task.session.admittedTasks === 1,
    "an ORDERED command runs alone",
  );
  if (task.volumeTask === null) recordReceiveTime(task);
  // The volume releases the data's memory also when it fails, and a deferred task needs the data.
  const memory = task.dataOutMemory;
  memory?.hold();
  const end = (result: ScsiResult) => {
    if (mayDefer(task, result)) deferTask(task);
    else finishTask(task, result);
    memory?.release();
  };
  const outcome = task.failure === null ? runTask(task) : refused(task.failure);
  if (outcome instanceof Promise) void outcome.then(end);
  else end(outcome);
}

/** Runs deferred tasks again, with all checks of a new command, as the host has answered a ping. */
export function retryTasks(session: Session, pingTag: number): void {
  for (const task of deferredBefore(session, pingTag)) {
    // The retry of an earlier task may have aborted this one.
    if (task.state !== "deferred") continue;
    task.state = "receiving";
    advanceTask(task);
  }
}

/** Runs the paused tasks that need not wait any longer. */
export function resumeTasks(session: Session): void {
  for (const task of [...session.paused.keys()]) if (task.state === "receiving") advanceTask(task);
}

function runTask(task: ScsiTask): ScsiResult | Promise<ScsiResult> {
  // The host closed the connection and may have sent newer data via another portal: do not write.
  if (!task.reads && task.session.connection.isClosedByHost()) {
    return withStatus(scsiStatus.taskAborted);
  }
  // An initiator retries this status. An error could fail the command on all of its paths.
  if (isLosingUnit(task)) return withStatus(scsiStatus.taskAborted);
  if (!beginVolumeTask(task)) return runWithoutUnit(task);
  return runCommand(task, task.row, task.wantedBytes);
}

/** Whether the task's grant has ended, and its session is about to lose the unit. */
function isLosingUnit({ unit, nexus }: ScsiTask): boolean {
  return unit !== null && isRevoked(unit, nexus!) && unit.nexuses.has(nexus!);
}

/** Lets the task access the volume. Returns false if the session no longer has the unit. */
function beginVolumeTask(task: ScsiTask): task is ScsiTask & ScsiCommand {
  const { session, lun, unit, nexus } = task;
  if (unit === null || nexus === null || lun === undefined) return false;
  if (session.luns.get(lun)?.nexus !== nexus) return false;
  task.volumeTask = new VolumeTask(nexus.id, unit.noticeNext, session.connection);
  return true;
}

function runWithoutUnit({ cdb, luns, session }: ScsiTask): ScsiResult {
  const row = findCommand(cdb);
  if (!row?.runWithoutUnit) return refused(sense.unitNotSupported);
  if (row.asks !== undefined) session.questionsAsked.add(row.asks);
  return row.runWithoutUnit(cdb, luns);
}

/** Records the time from the arrival of a read or write until it starts to run. */
function recordReceiveTime({ session, receivedMs, reads, writes, expectedBytes }: ScsiTask): void {
  const stages = session.portalGroup.metrics?.stages;
  if (stages === undefined || expectedBytes < timedBytesMin || reads === writes) return;
  const which = writes ? stage.writeReceive : stage.readReceive;
  stages.took(which, stages.sample(which, receivedMs));
}

/** Times how long the response waits for the socket; only the oldest in the outbox is timed. */
function startResponseTimer({ session, reads, writes, expectedBytes }: ScsiTask): void {
  const { connection, portalGroup } = session;
  const stages = portalGroup.metrics?.stages;
  if (stages === undefined || connection.answerSinceMs > 0) return;
  if (expectedBytes < timedBytesMin || reads === writes) return;
  connection.answerStage = writes ? stage.writeAnswer : stage.readAnswer;
  connection.answerSinceMs = stages.since(connection.answerStage);
}

function finishTask(task: ScsiTask, result: ScsiResult): void {
  assert(task.state === "running", "a command is not ended while it can have an effect");
  startResponseTimer(task);
  if (result.status === scsiStatus.taskAborted) {
    task.aborted ||= task.cleared || task.session.connection.isClosedByHost();
  }
  sendResult(task, result, new ResultSender(task, result, removeTask));
}

/** Sends a large result over several event-loop turns. The task may be aborted in between. */
function sendResult(task: ScsiTask, result: ScsiResult, sender: ResultSender): void {
  const { session } = task;
  const { portalGroup, connection } = session;
  if (!task.aborted && !sender.sendTurn()) {
    connection.wake();
    portalGroup.clock.soon(() => sendResult(task, result, sender));
    return;
  }
  if (task.aborted) removeTask(task);
  else {
    portalGroup.metrics?.command(
      task.cdb[0]!,
      result.status,
      portalGroup.clock.nowMs() - task.receivedMs,
      task.dataOutBytes,
      result.dataBytes,
    );
  }
  settle(task);
  if (!session.ended) admitTasks(session);
  connection.wake();
}

/** Frees the task's resources, including its slot in the command window. */
export function removeTask(task: ScsiTask): void {
  const { session } = task;
  assert(task.state !== "ended", "a task frees its tag and its slot once");
  if (isAdmitted(task)) {
    session.admittedTasks -= 1;
    session.admittedBytes -= task.costBytes;
    session.portalGroup.freeDataBytes += task.costBytes;
    assert(session.admittedTasks > 0 || session.admittedBytes === 0, "only tasks hold memory");
    if (task.attribute === taskAttribute.ordered) session.orderedAdmitted = false;
  } else if (task.state === "waiting") {
    session.waiting.splice(session.waiting.indexOf(task), 1);
  }
  const wasHeld = task.state === "held";
  task.state = "ended";
  session.tasks.delete(task.tag);
  session.paused.delete(task);
  session.soliciting.delete(task);
  if (task.immediate) session.immediateTasks -= 1;
  // Free the command window slot. That of an out-of-order command is freed when its CmdSN is due.
  else if (!wasHeld) session.maxCmdSn = serialAdd(session.maxCmdSn, 1);
}

function settle(task: ScsiTask): void {
  const settled = task.onSettled;
  task.onSettled = null;
  for (const action of settled ?? []) action();
}
