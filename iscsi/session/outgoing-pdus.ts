import { asyncMessage, type Layout, nopIn, noTag, reject } from "../wire/pdu.ts";
import { serialAdd } from "../wire/serial32.ts";
import type { Connection, Session } from "./session-state.ts";

/** Unsolicited PDUs of the target, and the sequence numbers that all its PDUs carry. */

export function takeStatSn(session: Session): number {
  const { connection } = session;
  const { statSn } = connection;
  connection.statSn = serialAdd(statSn, 1);
  return statSn;
}

/** The sequence numbers of a response. Each response uses up a StatSN. */
export function sequenceNumbers(session: Session): {
  statSn: number;
  expCmdSn: number;
  maxCmdSn: number;
} {
  const { expCmdSn, maxCmdSn } = session;
  return { statSn: takeStatSn(session), expCmdSn, maxCmdSn };
}

export function nextTransferTag(session: Session): number {
  session.lastTransferTag = serialAdd(session.lastTransferTag, 1);
  if (session.lastTransferTag === noTag) session.lastTransferTag = 0;
  return session.lastTransferTag;
}

/** Sends a NOP-In, and returns its transfer tag. A ping does not consume a StatSN (§11.19.2). */
export function sendPing(session: Session): number {
  const targetTransferTag = nextTransferTag(session);
  const { connection, expCmdSn, maxCmdSn } = session;
  connection.outbox.queuePdu(nopIn, {
    initiatorTaskTag: noTag,
    targetTransferTag,
    statSn: connection.statSn,
    expCmdSn,
    maxCmdSn,
  });
  return targetTransferTag;
}

/** The event codes of an Asynchronous Message (RFC 7143 §11.9.1). */
export const asyncEvent = { logoutRequest: 1, dropConnection: 2, dropAll: 3 } as const;

/** Sends an Asynchronous Message. The event determines what its parameters mean (§11.9.1). */
export function sendAsyncMessage(
  session: Session,
  event: number,
  parameters: { parameter1?: number; parameter2?: number; parameter3?: number } = {},
): void {
  session.connection.outbox.queuePdu(asyncMessage, {
    initiatorTaskTag: noTag,
    event,
    ...parameters,
    ...sequenceNumbers(session),
  });
  session.connection.wake();
}

/** The reason codes of a Reject PDU (RFC 7143 §11.17.1). */
export const rejectReason = {
  dataDigest: 0x02,
  snack: 0x03,
  protocolError: 0x04,
  unsupported: 0x05,
  tooManyImmediate: 0x06,
  taskInProgress: 0x07,
  invalidField: 0x09,
} as const;

/** §11.17: a Reject carries the header of the rejected PDU. */
export function sendReject(connection: Connection, bhs: Buffer, reason: number): void {
  const { session } = connection;
  connection.portalGroup.metrics?.protocolError(`reject ${reason}`);
  if (session === null) return;
  const copy = Buffer.from(bhs);
  const values = { initiatorTaskTag: noTag, reason, ...sequenceNumbers(session) };
  connection.outbox.queuePdu(reject as Layout<typeof reject.fields>, values, [copy], copy.length);
}
