import { assertNever } from "../brick/assert.ts";
import { stage } from "../brick/metrics/stage-times.ts";
import { addressGroups } from "../brick/rpc/eviction.ts";
import { isLoopbackAddress } from "../brick/rpc/ip-address.ts";
import { grantIdOf, hasUnguessableSecret } from "./login/authority.ts";
import {
  endLogin,
  isProven,
  type LoginStep,
  loginParameters,
  startLogin,
  stepLogin,
} from "./login/login.ts";
import { type LoginIdentity, type LoginRequest, loginStage } from "./login/login-request.ts";
import { loginStatus } from "./login/login-status.ts";
import { scsiStatus } from "./scsi/sense.ts";
import { skipStalledTurns } from "./session/data-turns.ts";
import { getsBusy } from "./session/deferred-tasks.ts";
import { rejectReason, sendPing, sendReject } from "./session/outgoing-pdus.ts";
import { isPausedTooLong } from "./session/paused-tasks.ts";
import { endSession, isProofStale, loginPolicy, openSession } from "./session/portal-group.ts";
import { receiveDataOut, resumeTasks } from "./session/scsi-task.ts";
import { receivePdu } from "./session/session.ts";
import type { Connection, PortalGroup, Session } from "./session/session-state.ts";
import { noteSlowTask } from "./session/slow-tasks.ts";
import {
  commandWindow,
  discoveryIdleMs,
  loginTimeoutMs,
  pingAfterIdleMs,
  pingAnswerMs,
  silenceMsMax,
  stalledCommandMs,
} from "./wire/limits.ts";
import { Outbox } from "./wire/outbox.ts";
import { common, dataOut, loginRequest, loginResponse } from "./wire/pdu.ts";
import { type Pdu, type PduFault, PduStream } from "./wire/pdu-stream.ts";
import { serialAdd } from "./wire/serial32.ts";

/** One TCP connection of an initiator: PDU dispatch, login and idle checks (RFC 7143 §8.1). */

interface ConnectionEnds {
  readonly remote: { address: string; port: number };
  readonly localHost: string;
  /** Whether root or the user who runs the portal has opened the connection, on this machine. */
  readonly isOwner: boolean;
}

/** Creates the state of a new connection. `remote` is the initiator's "ADDRESS:PORT". */
export function openConnection(
  portalGroup: PortalGroup,
  { remote, localHost, isOwner }: ConnectionEnds,
  wake: () => void,
  isClosedByHost = () => false,
): Connection {
  const nowMs = portalGroup.clock.nowMs();
  return {
    portalGroup,
    remote: `${remote.address}:${remote.port}`,
    address: remote.address,
    groups: addressGroups(remote.address),
    localHost,
    stream: new PduStream(),
    outbox: new Outbox(),
    phase: "login",
    login: startLogin(loginPolicy(portalGroup, { address: remote.address, localHost, isOwner })),
    session: null,
    statSn: 1,
    closing: null,
    unsentBytes: 0,
    answerStage: stage.readAnswer,
    answerSinceMs: 0,
    openedMs: nowMs,
    lastReceivedMs: nowMs,
    pingSentMs: null,
    wake,
    isClosedByHost,
  };
}

/** Handles bytes that were not received into the connection's own buffer. */
export function receiveChunk(connection: Connection, chunk: Buffer): void {
  for (let at = 0; at < chunk.length && connection.closing === null;) {
    const count = chunk.copy(connection.stream.receiveBuffer(), 0, at);
    at += count;
    receiveBytes(connection, count);
  }
}

/** Handles `count` bytes that the socket has read into `connection.stream.receiveBuffer()`. */
export function receiveBytes(connection: Connection, count: number): void {
  const { stream } = connection;
  stream.received(count);
  if (connection.login !== null) connection.login.receivedBytes += count;
  const nowMs = connection.portalGroup.clock.nowMs();
  while (connection.closing === null) {
    const event = stream.next();
    if (event === null) return;
    const { session, lastReceivedMs } = connection;
    if (nowMs - lastReceivedMs > silenceMsMax && session?.identity.discovery === false) {
      session.probeTag = sendPing(session);
    }
    connection.lastReceivedMs = nowMs;
    connection.pingSentMs = null;
    if (event.ok) dispatchPdu(connection, event.pdu);
    else receiveFault(connection, event.fault);
  }
}

function dispatchPdu(connection: Connection, pdu: Pdu): void {
  switch (connection.phase) {
    case "login":
      receiveLogin(connection, pdu);
      return;
    case "full":
      receivePdu(connection.session!, pdu);
      return;
    case "verifying":
    case "joining":
      // The initiator may send nothing more until it has the final Login Response.
      closeConnection(connection, "PDU during login");
      return;
    case "ended":
      return;
    default:
      assertNever(connection.phase);
      return;
  }
}

/** At error recovery level 0 a PDU that cannot be parsed ends the connection (RFC 7143 §7.7). */
function receiveFault(connection: Connection, fault: PduFault): void {
  switch (fault.code) {
    case "header_digest":
      closeConnection(connection, "header digest");
      return;
    case "data_digest":
      rejectDamagedPdu(connection, fault.pdu);
      return;
    case "data_too_long":
      sendReject(connection, fault.bhs, rejectReason.protocolError);
      closeConnection(connection, `data of ${fault.lengthBytes} B (${fault.limitBytes} B)`);
      return;
    case "ahs_too_long":
      sendReject(connection, fault.bhs, rejectReason.protocolError);
      closeConnection(connection, `header segments of ${fault.lengthBytes} B`);
      return;
    default:
      assertNever(fault);
      return;
  }
}

/**
 * RFC 7143 §7.8: a PDU with damaged data is rejected and discarded. If it was Data-Out, its task
 * fails with a CRC error. If it was a numbered request, it leaves a gap in CmdSN, which no
 * initiator fills at error recovery level 0: the connection is closed.
 */
function rejectDamagedPdu(connection: Connection, pdu: Pdu): void {
  sendReject(connection, pdu.bhs, rejectReason.dataDigest);
  const { session } = connection;
  const opcode = common.opcode.get(pdu.bhs);
  if (session !== null && opcode === dataOut.opcode) receiveDataOut(session, pdu, true);
  else if (session === null || !common.immediate.get(pdu.bhs)) {
    closeConnection(connection, "data digest");
  }
}

/** Closes the connection once everything queued has been sent. */
function closeConnection(connection: Connection, why: string): void {
  const { portalGroup, remote } = connection;
  portalGroup.metrics?.protocolError(why);
  portalGroup.loginLog.write(
    `iscsi: connection of ${remote} closes: ${why}`,
    portalGroup.clock.nowMs(),
  );
  connection.closing ??= "afterFlush";
  connection.wake();
}

/** Called when the socket has closed. */
export function connectionLost(connection: Connection): void {
  const { session, closing } = connection;
  if (closing === null && session?.loggingOut === false && !isStalled(session)) {
    session.end = "closed";
  }
  connection.closing = "now";
  connection.phase = "ended";
  if (connection.login !== null) endLogin(connection.login);
  if (session !== null) endSession(session, "connection closed");
}

/** Whether the host had a reason to give up the connection, and not the disk. */
function isStalled({ connection, portalGroup, probeTag, leaving, tasks }: Session): boolean {
  const nowMs = portalGroup.clock.nowMs();
  if (probeTag !== null || nowMs - connection.lastReceivedMs > silenceMsMax) return true;
  if (leaving || portalGroup.drainDueMs !== null) return true;
  return [...tasks.values()].some(({ receivedMs }) => nowMs - receivedMs > stalledCommandMs);
}

function receiveLogin(connection: Connection, pdu: Pdu): void {
  const login = connection.login!;
  if (common.opcode.get(pdu.bhs) === loginRequest.opcode) {
    if (login.requests === 0) beginLogin(connection, pdu);
    else performLogin(connection, stepLogin(login, pdu));
    return;
  }
  // §6.3: before the first Login Request the connection is simply closed; after it, the login is
  // refused with a Login Response.
  if (login.firstRequest === null) {
    closeConnection(connection, "first PDU is not a Login Request");
    return;
  }
  const status = loginStatus.invalidDuringLogin;
  const reason = "a PDU that is not a Login Request";
  performLogin(connection, {
    type: "refuse",
    request: login.firstRequest,
    status,
    reason,
    text: Buffer.alloc(0),
  });
}

/**
 * A host often logs in right after it was granted access, before this portal has learned of the
 * grant. So every login first waits for current access rules. All logins wait alike, so the delay
 * does not reveal which names exist.
 */
function beginLogin(connection: Connection, pdu: Pdu): void {
  const data = pdu.data.map((part) => Buffer.from(part));
  // Copied, because the stream reuses its buffer.
  const request = { ...pdu, bhs: Buffer.from(pdu.bhs), data, lent: false };
  connection.phase = "verifying";
  connection.portalGroup.authority.catchUp((isCurrent) => {
    if (connection.phase === "ended" || connection.closing !== null) return;
    connection.phase = "login";
    connection.login!.rulesMayBeStale = !isCurrent;
    performLogin(connection, stepLogin(connection.login!, request));
  });
}

function performLogin(connection: Connection, step: LoginStep): void {
  const login = connection.login!;
  switch (step.type) {
    case "answer":
      answerLogin(connection, step.request, { ...step, status: loginStatus.success });
      return;
    case "refuse":
      refuseLogin(connection, step.request, step);
      return;
    case "verify":
      verifyProof(connection, step.identity, step.verify);
      return;
    case "accept": {
      connection.phase = "joining";
      const { request, identity, text } = step;
      const { cmdSn: initCmdSn, tsih } = request;
      const parameters = loginParameters(login);
      const proof = { proven: isProven(login), provenGrantId: grantIdOf(login.security!.proof) };
      const joining = { identity, ...proof, parameters, initCmdSn, tsih };
      openSession(connection, joining, (session) => {
        if (session !== null) enterFullFeature(connection, session, request, text);
        else if (isProofStale(connection.portalGroup, joining)) {
          refuseLogin(connection, request, grantGone);
        } else refuseLogin(connection, request, targetGone);
      });
      return;
    }
    default:
      assertNever(step);
      return;
  }
}

const targetGone = {
  status: loginStatus.targetError,
  reason: "volumes or access changed during the login, or the portal has no session id left",
  text: Buffer.alloc(0),
};

const grantGone = {
  status: loginStatus.notAuthorized,
  reason: "its grant ended during the login",
  text: Buffer.alloc(0),
};

/** Verifies a CHAP response, after a delay if the initiator has failed repeatedly. */
function verifyProof(
  connection: Connection,
  { initiatorName, targetName }: LoginIdentity,
  verify: () => LoginStep,
): void {
  const { portalGroup, address } = connection;
  const { throttle, clock } = portalGroup;
  const { proof } = connection.login!.security!;
  // A guesser may share the host's address, as its guests and local users do.
  const early = hasUnguessableSecret(proof) ? verify() : null;
  if (early !== null && !isWrongProof(early)) {
    performLogin(connection, early);
    return;
  }
  // A fenced host retries its old secret for ever. That must not delay its other volumes.
  const isPerTarget = proof.method === "chap" && proof.isPerTarget === true;
  const account = isPerTarget ? `${initiatorName} ${targetName}` : initiatorName;
  const delayMs = throttle.delayMs(address, account, clock.nowMs());
  if (delayMs === null) {
    const reason = `${initiatorName} has failed too often`;
    const status = loginStatus.serviceUnavailable;
    const { firstRequest: first } = connection.login!;
    refuseLogin(connection, first!, { status, reason, text: Buffer.alloc(0) });
    return;
  }
  const run = () => {
    if (connection.phase === "ended" || connection.closing !== null) return;
    connection.phase = "login";
    const step = early ?? verify();
    if (isWrongProof(step)) throttle.recordFailure(address, account, clock.nowMs());
    else throttle.recordSuccess(address, account);
    performLogin(connection, step);
  };
  connection.phase = "verifying";
  if (delayMs === 0) run();
  else clock.after(delayMs, run);
}

function isWrongProof(step: LoginStep): boolean {
  return step.type === "refuse" && step.status === loginStatus.authenticationFailed;
}

function enterFullFeature(
  connection: Connection,
  session: Session,
  request: LoginRequest,
  text: Buffer,
): void {
  const { identity, parameters } = session;
  if (connection.login !== null) endLogin(connection.login);
  connection.session = session;
  connection.login = null;
  connection.phase = "full";
  const nextStage = loginStage.fullFeature;
  const { success } = loginStatus;
  const transit = true;
  answerLogin(connection, request, { status: success, transit, continues: false, nextStage, text });
  // §13.1: digests are in use from the first PDU after the final Login Response.
  connection.stream.headerDigest = parameters.headerDigest;
  connection.stream.dataDigest = parameters.dataDigest;
  connection.stream.dataBytesMax = parameters.targetDataBytesMax;
  connection.outbox.headerDigest = parameters.headerDigest;
  connection.outbox.dataDigest = parameters.dataDigest;
  if (!identity.discovery) {
    const { portalGroup, remote } = connection;
    portalGroup.log(
      `iscsi: ${identity.initiatorName} (${remote}) enters ${identity.targetName}`,
      "info",
    );
  }
}

/** Refusals that depend on the access rules and that initiators do not retry. */
const finalRefusals: ReadonlySet<number> = new Set([
  loginStatus.authenticationFailed,
  loginStatus.notAuthorized,
  loginStatus.notFound,
  loginStatus.removed,
]);

function refuseLogin(
  connection: Connection,
  request: LoginRequest,
  refusal: { status: number; reason: string; text: Buffer },
): void {
  const { portalGroup, remote, login } = connection;
  const { text } = refusal;
  const isInDoubt = login?.rulesMayBeStale === true && finalRefusals.has(refusal.status);
  const status = isInDoubt ? loginStatus.serviceUnavailable : refusal.status;
  const reason = `${refusal.reason}${isInDoubt ? ", by access rules that may be out of date" : ""}`;
  const who = login?.identity?.initiatorName ?? "an initiator";
  const code = status.toString(16).padStart(4, "0");
  const isOtherUser = login?.identity?.isOwner === false && isLoopbackAddress(connection.address);
  const hint =
    isOtherUser && finalRefusals.has(status)
      ? "; local users other than root and the portal's own need CHAP and a grant"
      : "";
  portalGroup.metrics?.loginRefused(status);
  portalGroup.trace("iscsi.refused", { address: connection.address, code });
  portalGroup.loginLog.write(
    `iscsi: login of ${who} (${remote}) refused: ${code}, ${reason}${hint}`,
    portalGroup.clock.nowMs(),
  );
  answerLogin(connection, request, {
    status,
    transit: false,
    continues: false,
    nextStage: 0,
    text,
  });
  if (login !== null) endLogin(login);
  connection.closing = "afterFlush";
}

function answerLogin(
  connection: Connection,
  request: LoginRequest,
  answer: {
    status: number;
    transit: boolean;
    continues: boolean;
    nextStage: number;
    text: Buffer;
  },
): void {
  const { session, outbox } = connection;
  outbox.queuePdu(
    loginResponse,
    {
      initiatorTaskTag: request.initiatorTaskTag,
      transit: answer.transit,
      continue: answer.continues,
      currentStage: request.currentStage,
      nextStage: answer.nextStage,
      isid: request.isid,
      tsih: session?.tsih ?? request.tsih,
      statSn: connection.statSn,
      expCmdSn: request.cmdSn,
      maxCmdSn: serialAdd(request.cmdSn, commandWindow - 1),
      statusClass: answer.status >>> 8,
      statusDetail: answer.status & 0xff,
    },
    [answer.text],
    answer.text.length,
  );
  connection.statSn = serialAdd(connection.statSn, 1);
  connection.wake();
}

/** Called once a second: closes slow logins and connections whose initiator is gone. */
export function checkIdle(connection: Connection, nowMs: number): void {
  if (connection.closing !== null) return;
  connection.stream.adaptBufferSize();
  const { session } = connection;
  if (session === null) {
    if (nowMs - connection.openedMs > loginTimeoutMs) closeNow(connection, "login took too long");
    return;
  }
  noteSlowTask(session, nowMs);
  skipStalledTurns(session, nowMs);
  const idleMs = nowMs - connection.lastReceivedMs;
  const overdue = [...session.paused.keys()].filter((task) => isPausedTooLong(task, nowMs));
  if (overdue.length > 0 && session.probeTag !== null) {
    // Some boot loaders answer no pings, but they reconnect.
    closeNow(connection, "no answer to a ping");
  } else if (overdue.length > 0 && getsBusy(session)) {
    for (const task of overdue) task.earlyStatus = scsiStatus.busy;
    resumeTasks(session);
  } else if (session.identity.discovery) {
    if (idleMs > discoveryIdleMs) closeNow(connection, "discovery session is idle");
  } else if (connection.pingSentMs !== null) {
    if (nowMs - connection.pingSentMs > pingAnswerMs) closeNow(connection, "no answer to a ping");
  } else if (idleMs > pingAfterIdleMs) {
    sendPing(session);
    connection.pingSentMs = nowMs;
    connection.wake();
  }
}

/** Closes the connection immediately, without sending what is queued. */
export function closeNow(connection: Connection, why: string): void {
  closeConnection(connection, why);
  connection.closing = "now";
}
