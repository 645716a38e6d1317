import { heldDataBytesMax, immediateTasksMax } from "../wire/limits.ts";
import {
  commandCdb,
  common,
  dataOut,
  loginRequest,
  logoutRequest,
  logoutResponse,
  nopIn,
  nopOut,
  noTag,
  scsiCommand,
  snackRequest,
  taskManagementRequest,
  textRequest,
} from "../wire/pdu.ts";
import type { Pdu } from "../wire/pdu-stream.ts";
import { serialAdd, serialLess, serialWithin } from "../wire/serial32.ts";
import { abortTasks } from "./abort-tasks.ts";
import { releaseHeld } from "./command-order.ts";
import { rejectReason, sendReject, sequenceNumbers } from "./outgoing-pdus.ts";
import { coldReset, endSession } from "./portal-group.ts";
import { makeTask, queueTask, receiveDataOut, resumeTasks, retryTasks } from "./scsi-task.ts";
import { type Session, taskAttribute } from "./session-state.ts";
import { manageTasks } from "./task-management.ts";
import { receiveText } from "./text-exchange.ts";

/** The full feature phase: how the target handles each PDU (RFC 7143 §4.2.2, §11). */

interface Receiver {
  readonly receive: (session: Session, pdu: Pdu) => void;
  /** Whether the PDU carries a CmdSN, which determines its order. */
  readonly isNumbered: boolean;
}

const receivers: ReadonlyMap<number, Receiver> = new Map([
  [nopOut.opcode, { receive: receiveNopOut, isNumbered: true }],
  [scsiCommand.opcode, { receive: receiveScsiCommand, isNumbered: true }],
  [taskManagementRequest.opcode, { receive: receiveTaskManagement, isNumbered: true }],
  [loginRequest.opcode, { receive: receiveLogin, isNumbered: false }],
  [textRequest.opcode, { receive: receiveTextRequest, isNumbered: true }],
  [dataOut.opcode, { receive: receiveDataOut, isNumbered: false }],
  [logoutRequest.opcode, { receive: receiveLogout, isNumbered: true }],
  [snackRequest.opcode, { receive: receiveSnack, isNumbered: false }],
]);

/** §11.1: opcodes from this one up belong to the target; an initiator must not send them. */
const targetOpcodes = 0x20;

/** Handles one PDU of the full feature phase. */
export function receivePdu(session: Session, pdu: Pdu): void {
  // §11.14: no PDU may follow a Logout Request.
  if (session.loggingOut) return;
  const { bhs } = pdu;
  const opcode = common.opcode.get(bhs);
  const { receive, isNumbered } = receivers.get(opcode) ?? {
    receive: receiveUnknown,
    isNumbered: opcode < targetOpcodes,
  };
  if (!isNumbered || common.immediate.get(bhs)) {
    receive(session, pdu);
    return;
  }
  const cmdSn = nopOut.fields.cmdSn.get(bhs);
  // §4.2.2.1: ignore a request outside the CmdSN window, and queue one that arrives out of order.
  if (!serialWithin(cmdSn, session.expCmdSn, session.maxCmdSn)) return;
  if (cmdSn === session.expCmdSn) {
    session.expCmdSn = serialAdd(cmdSn, 1);
    receive(session, pdu);
    if (session.held.size > 0) releaseHeld(session);
    return;
  }
  if (session.held.has(cmdSn)) return;
  // Anybody may open a discovery session, so it cannot store up requests to run them all at once.
  if (session.identity.discovery) {
    sendReject(session.connection, bhs, rejectReason.protocolError);
    return;
  }
  // Limit the data of out-of-order requests: they stay in memory if the gap is never filled.
  if (opcode !== scsiCommand.opcode && pdu.dataLength > heldDataBytesMax) {
    sendReject(session.connection, bhs, rejectReason.protocolError);
    session.held.set(cmdSn, () => releaseSlot(session, bhs));
    return;
  }
  // A command becomes a task immediately, so that its Data-Out PDUs can find it.
  if (opcode === scsiCommand.opcode) {
    session.held.set(cmdSn, acceptCommand(session, pdu));
  } else {
    session.held.set(cmdSn, () => receive(session, pdu));
  }
}

function receiveScsiCommand(session: Session, pdu: Pdu): void {
  acceptCommand(session, pdu)();
}

/** Makes the task or rejects the command. The function returned is called when its CmdSN is due. */
function acceptCommand(session: Session, pdu: Pdu): () => void {
  const fields = scsiCommand.fields;
  const tag = fields.initiatorTaskTag.get(pdu.bhs);
  const cdb = commandCdb(pdu.bhs, pdu.ahs);
  const numbered = !fields.immediate.get(pdu.bhs);
  const reason = commandRefusal(session, pdu.bhs, cdb);
  if (reason !== null || cdb === undefined) {
    sendReject(session.connection, pdu.bhs, reason ?? rejectReason.invalidField);
    return () => numbered && widenWindow(session);
  }
  const task = makeTask(session, pdu, cdb);
  session.tasks.set(tag, task);
  if (task.immediate) session.immediateTasks += 1;
  return () => {
    if (task.state === "held") queueTask(task);
    // The task was aborted before its CmdSN was due, so only its window slot is left to free.
    else widenWindow(session);
  };
}

/** The reason to reject a command, or null. */
function commandRefusal(session: Session, bhs: Buffer, cdb: Buffer | undefined): number | null {
  const { initiatorTaskTag, attribute, immediate } = scsiCommand.fields;
  const tag = initiatorTaskTag.get(bhs);
  // §4.3: a discovery session has no tasks.
  if (session.identity.discovery || tag === noTag) return rejectReason.protocolError;
  if (cdb === undefined || attribute.get(bhs) > taskAttribute.headOfQueue) {
    return rejectReason.invalidField;
  }
  if (session.tasks.has(tag)) return rejectReason.taskInProgress;
  const isTooMany = immediate.get(bhs) && session.immediateTasks >= immediateTasksMax;
  return isTooMany ? rejectReason.tooManyImmediate : null;
}

function receiveTaskManagement(session: Session, pdu: Pdu): void {
  releaseSlot(session, pdu.bhs);
  // §4.3: a discovery session has no tasks.
  if (session.identity.discovery) {
    sendReject(session.connection, pdu.bhs, rejectReason.protocolError);
    return;
  }
  if (session.managementRequests >= immediateTasksMax) {
    sendReject(session.connection, pdu.bhs, rejectReason.tooManyImmediate);
    return;
  }
  manageTasks(session, pdu.bhs, () => coldReset(session));
}

/** Requests other than SCSI commands free their slot in the command window immediately. */
function releaseSlot(session: Session, bhs: Buffer): void {
  if (!common.immediate.get(bhs)) widenWindow(session);
}

/** Advances MaxCmdSN. Call it only for a CmdSN below ExpCmdSN, or the queue could grow forever. */
function widenWindow(session: Session): void {
  session.maxCmdSn = serialAdd(session.maxCmdSn, 1);
}

function receiveNopOut(session: Session, pdu: Pdu): void {
  releaseSlot(session, pdu.bhs);
  const fields = nopOut.fields;
  const tag = fields.initiatorTaskTag.get(pdu.bhs);
  // §11.18.1: a NOP-Out that asks for no answer must be immediate.
  if (tag === noTag && !common.immediate.get(pdu.bhs)) {
    sendReject(session.connection, pdu.bhs, rejectReason.protocolError);
    return;
  }
  // A NOP-Out without a task tag answers our ping. Its arrival has already reset the idle timer.
  if (tag === noTag) {
    const pingTag = fields.targetTransferTag.get(pdu.bhs);
    if (pingTag === noTag) return;
    if (!serialLess(pingTag, session.probeTag ?? pingTag)) session.probeTag = null;
    retryTasks(session, pingTag);
    resumeTasks(session);
    return;
  }
  const dataLength = Math.min(pdu.dataLength, session.parameters.initiatorDataBytesMax);
  const values = {
    initiatorTaskTag: tag,
    lunHigh: fields.lunHigh.get(pdu.bhs),
    lunLow: fields.lunLow.get(pdu.bhs),
    targetTransferTag: noTag,
    ...sequenceNumbers(session),
  };
  const isWhole = dataLength === pdu.dataLength;
  const echo = isWhole ? pdu.data : [Buffer.concat(pdu.data, dataLength)];
  session.connection.outbox.queuePdu(nopIn, values, echo, dataLength);
}

function receiveTextRequest(session: Session, pdu: Pdu): void {
  releaseSlot(session, pdu.bhs);
  receiveText(session, pdu);
}

/** The reason codes of a Logout Request (RFC 7143 §11.14.1). */
const logoutReason = { closeSession: 0, closeConnection: 1, recovery: 2 } as const;

function receiveLogout(session: Session, pdu: Pdu): void {
  releaseSlot(session, pdu.bhs);
  const fields = logoutRequest.fields;
  const reason = fields.reason.get(pdu.bhs);
  const tag = fields.initiatorTaskTag.get(pdu.bhs);
  const isOther =
    reason === logoutReason.closeConnection &&
    fields.connectionId.get(pdu.bhs) !== session.identity.connectionId;
  // §11.15.1: 1 = no such connection, 2 = recovery is not supported.
  if (reason > logoutReason.recovery) {
    sendReject(session.connection, pdu.bhs, rejectReason.invalidField);
    return;
  }
  const response = reason === logoutReason.recovery ? 2 : isOther ? 1 : 0;
  const answer = () => {
    if (session.ended) return;
    session.connection.outbox.queuePdu(logoutResponse, {
      initiatorTaskTag: tag,
      response,
      ...sequenceNumbers(session),
    });
    if (response === 0) {
      session.connection.closing = "afterFlush";
      endSession(session, "logout");
    }
    session.connection.wake();
  };
  if (response !== 0) {
    answer();
    return;
  }
  session.loggingOut = true;
  // A host that was asked to log out keeps its disk, and logs in again.
  if (!session.leaving && session.portalGroup.drainDueMs === null) session.end = "loggedOut";
  abortTasks([...session.tasks.values()], answer);
}

/** A Login Request after login breaks the connection's state machine (§8.1). */
function receiveLogin(session: Session, pdu: Pdu): void {
  sendReject(session.connection, pdu.bhs, rejectReason.protocolError);
  session.connection.closing = "afterFlush";
}

function receiveSnack(session: Session, pdu: Pdu): void {
  sendReject(session.connection, pdu.bhs, rejectReason.snack);
}

function receiveUnknown(session: Session, pdu: Pdu): void {
  if (common.opcode.get(pdu.bhs) < targetOpcodes) releaseSlot(session, pdu.bhs);
  sendReject(session.connection, pdu.bhs, rejectReason.unsupported);
}
