import { loginKeys } from "../login/login-keys.ts";
import { textBytesMax, textRequestsMax } from "../wire/limits.ts";
import { noTag, textRequest, textResponse } from "../wire/pdu.ts";
import type { Pdu } from "../wire/pdu-stream.ts";
import { decodeText, encodeText, parseNumber, type TextPair } from "../wire/text-keys.ts";
import { findTargets } from "./discovery.ts";
import { nextTransferTag, rejectReason, sendReject, sequenceNumbers } from "./outgoing-pdus.ts";
import type { Session, TextExchange } from "./session-state.ts";

export function receiveText(session: Session, pdu: Pdu): void {
  const reason = answerRequest(session, pdu);
  if (reason === null) return;
  session.text = null;
  sendReject(session.connection, pdu.bhs, reason);
}

/** Answers the request, or returns the reason to reject it. */
function answerRequest(session: Session, pdu: Pdu): number | null {
  const fields = textRequest.fields;
  const tag = fields.initiatorTaskTag.get(pdu.bhs);
  const transferTag = fields.targetTransferTag.get(pdu.bhs);
  const continues = fields.continue.get(pdu.bhs);
  const final = fields.final.get(pdu.bhs);
  // §11.10.1, §11.10.2: a request whose text continues cannot be the final one.
  if (tag === noTag || (continues && final)) return rejectReason.protocolError;
  if (transferTag === noTag) {
    session.text = { tag: noTag, parts: [], bytes: 0, requests: 0, rest: null };
  }
  const exchange = session.text;
  if (exchange === null || exchange.tag !== transferTag) return rejectReason.invalidField;
  if (exchange.rest !== null) {
    // §11.10.4: the initiator may send no text until it has our whole answer.
    if (pdu.dataLength > 0) return rejectReason.protocolError;
    sendText(session, exchange, tag, final, exchange.rest);
    return null;
  }
  exchange.bytes += pdu.dataLength;
  exchange.requests += 1;
  if (exchange.bytes > textBytesMax || exchange.requests > textRequestsMax) {
    return rejectReason.protocolError;
  }
  // Copied, so that it does not pin the receive buffer.
  for (const part of pdu.data) exchange.parts.push(Buffer.from(part));
  if (continues) {
    exchange.tag = nextTransferTag(session);
    sendTextPdu(session, tag, Buffer.alloc(0), { transferTag: exchange.tag, continues: false });
    return null;
  }
  const offers = decodeText(Buffer.concat(exchange.parts));
  exchange.parts = [];
  exchange.bytes = 0;
  if (offers === undefined || hasDuplicateKeys(offers)) return rejectReason.protocolError;
  const text = encodeText(offers.flatMap((offer) => answerText(session, offer)));
  sendText(session, exchange, tag, final, text);
  return null;
}

/** §6.2: a key may be negotiated only once. */
function hasDuplicateKeys(offers: readonly TextPair[]): boolean {
  return new Set(offers.map(([key]) => key)).size < offers.length;
}

function answerText(session: Session, [key, value]: TextPair): TextPair[] {
  if (key === "SendTargets") {
    // Appendix C: a normal session may ask for its own target only, and "All" must not be
    // supported. But libiscsi's test suite sends "All" and expects targets, so it gets the
    // session's own.
    const { discovery, targetName } = session.identity;
    if (discovery && value !== "") return findTargets(session, value);
    const asksForOwn = value === "" || value === "All" || value.toLowerCase() === targetName;
    if (!discovery && asksForOwn) {
      return findTargets(session, targetName);
    }
    return [[key, "Reject"]];
  }
  if (key === "MaxRecvDataSegmentLength") {
    const { range } = loginKeys.MaxRecvDataSegmentLength;
    const bytes = parseNumber(value);
    if (bytes === undefined || bytes < range[0] || bytes > range[1]) return [[key, "Reject"]];
    session.parameters.initiatorDataBytesMax = bytes;
    return [];
  }
  return [[key, key in loginKeys ? "Reject" : "NotUnderstood"]];
}

/**
 * Sends as much as fits in one PDU. The initiator asks for the rest with the transfer tag. The
 * answer to a request that was not final is not final either (§11.11.1).
 */
function sendText(
  session: Session,
  exchange: TextExchange,
  tag: number,
  final: boolean,
  text: Buffer,
): void {
  const { initiatorDataBytesMax } = session.parameters;
  const continues = text.length > initiatorDataBytesMax;
  exchange.rest = continues ? text.subarray(initiatorDataBytesMax) : null;
  if (continues || !final) exchange.tag = nextTransferTag(session);
  else session.text = null;
  const transferTag = continues || !final ? exchange.tag : noTag;
  sendTextPdu(session, tag, text.subarray(0, initiatorDataBytesMax), { transferTag, continues });
}

function sendTextPdu(
  session: Session,
  tag: number,
  text: Buffer,
  { transferTag, continues }: { transferTag: number; continues: boolean },
): void {
  const values = {
    initiatorTaskTag: tag,
    targetTransferTag: transferTag,
    final: transferTag === noTag,
    continue: continues,
    ...sequenceNumbers(session),
  };
  session.connection.outbox.queuePdu(textResponse, values, [text], text.length);
}
