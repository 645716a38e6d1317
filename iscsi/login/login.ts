import { loginAnswerBytesMax, loginRequestsMax, textBytesMax } from "../wire/limits.ts";
import type { Pdu } from "../wire/pdu-stream.ts";
import { decodeText, encodeText, type TextPair } from "../wire/text-keys.ts";
import type { Proof } from "./authority.ts";
import {
  defaultParameters,
  type Negotiation,
  negotiate,
  type SessionParameters,
  settleParameters,
} from "./login-keys.ts";
import {
  headerFault,
  identify,
  type LoginIdentity,
  type LoginRequest,
  loginStage,
  readLoginRequest,
} from "./login-request.ts";
import {
  type ChallengeSource,
  type SecurityContext,
  type SecurityStep,
  securityKeys,
  stepSecurity,
} from "./login-security.ts";
import { loginStatus } from "./login-status.ts";

/** The decisions that a login needs from the portal. */
export interface LoginPolicy {
  readonly portalGroupTag: number;
  readonly isOwner: LoginIdentity["isOwner"];
  readonly challenges: ChallengeSource;
  /** Whether the portal knows its targets and access rules yet. */
  isReady(): boolean;
  /** The address of the portal to which normal sessions are redirected, or null. */
  redirect(initiatorName: string): string | null;
  proof(identity: LoginIdentity): Proof;
  /** The reason to refuse an authenticated initiator, or null to admit it. */
  admit(identity: LoginIdentity, tsih: number): LoginRefusal | null;
}

export interface LoginRefusal {
  readonly status: number;
  readonly reason: string;
}

/**
 * One connection's login. An initiator that must authenticate cannot skip the security stage, and
 * leaves it only when it has authenticated.
 *
 *     security ──T──▶ operational ──T──▶ full feature
 *        └───────────────T──────────────────┘
 */
export interface Login {
  readonly policy: LoginPolicy;
  requests: number;
  /** All bytes so far, also those of a PDU that is not complete. */
  receivedBytes: number;
  stage: number | null;
  identity: LoginIdentity | null;
  security: SecurityContext | null;
  readonly negotiation: Negotiation;
  /** Text collected from requests with the C (continue) bit, until the last one arrives. */
  text: Buffer[];
  /** The length of all text so far, since the negotiation remembers every key. */
  textBytes: number;
  /** The rest of an answer that did not fit in one PDU. */
  unsentText: Buffer | null;
  /** The login's first request. Later requests must repeat its ids and CmdSN. */
  firstRequest: LoginRequest | null;
  /** The portal could not confirm that its access rules are current when the login began. */
  rulesMayBeStale: boolean;
}

export type LoginStep =
  | {
      type: "answer";
      request: LoginRequest;
      transit: boolean;
      continues: boolean;
      nextStage: number;
      text: Buffer;
    }
  | { type: "refuse"; request: LoginRequest; status: number; reason: string; text: Buffer }
  /** The final answer must wait until an older session of the same nexus has ended. */
  | { type: "accept"; request: LoginRequest; text: Buffer; identity: LoginIdentity }
  /** The initiator sent a CHAP response. The caller decides when `verify` resumes the login. */
  | { type: "verify"; identity: LoginIdentity; verify: () => LoginStep };

export function startLogin(policy: LoginPolicy): Login {
  const negotiation: Negotiation = {
    parameters: defaultParameters(),
    discovery: false,
    seen: new Map(),
    declared: false,
  };
  return {
    policy,
    requests: 0,
    receivedBytes: 0,
    stage: null,
    identity: null,
    security: null,
    negotiation,
    text: [],
    textBytes: 0,
    unsentText: null,
    firstRequest: null,
    rulesMayBeStale: false,
  };
}

/** Called when the login has succeeded or failed. Invalidates its pending challenge. */
export function endLogin(login: Login): void {
  const security = login.security?.security;
  if (security?.state === "response") login.policy.challenges.removePending(security.challenge);
}

/** Whether the initiator has authenticated. False if it did not have to. */
export function isProven({ security }: Login): boolean {
  return security?.proof.method === "chap" && security.security.state === "proven";
}

export function loginParameters(login: Login): SessionParameters {
  return login.negotiation.parameters;
}

function refusal(request: LoginRequest, status: number, reason: string): LoginStep {
  return { type: "refuse", request, status, reason, text: Buffer.alloc(0) };
}

/** Handles one Login Request. */
export function stepLogin(login: Login, pdu: Pdu): LoginStep {
  const request = readLoginRequest(pdu.bhs);
  const refuse = (status: number, reason: string) => refusal(request, status, reason);
  login.requests += 1;
  if (login.requests > loginRequestsMax) return refuse(loginStatus.initiatorError, "too long");
  const fault = headerFault(request, login.firstRequest, login.stage);
  if (fault !== null) return refuse(fault.status, fault.reason);
  login.firstRequest ??= request;
  login.stage = request.currentStage;
  if (login.unsentText !== null) {
    // §6.2: the initiator may send no text until it has our whole answer.
    if (pdu.dataLength > 0)
      return refuse(loginStatus.initiatorError, "text before our answer ended");
    return sendAnswer(login, request, login.unsentText);
  }
  login.textBytes += pdu.dataLength;
  if (login.textBytes > textBytesMax) return refuse(loginStatus.initiatorError, "text too long");
  // Copied, so that it does not pin the receive buffer.
  for (const part of pdu.data) login.text.push(Buffer.from(part));
  if (request.continue) {
    // §6.2: an empty response asks the initiator for the rest of its text.
    return answer(request, { transit: false, continues: false, text: Buffer.alloc(0) });
  }
  const offers = decodeText(Buffer.concat(login.text));
  login.text = [];
  if (offers === undefined) return refuse(loginStatus.initiatorError, "text is not key=value");
  return answerOffers(login, request, offers);
}

function answerOffers(login: Login, request: LoginRequest, offers: readonly TextPair[]): LoginStep {
  const values = new Map(offers);
  const answers: TextPair[] = [];
  const negotiated = negotiate(login.negotiation, request.currentStage, offers);
  if (negotiated === undefined) {
    return refusal(request, loginStatus.initiatorError, "a key was offered twice");
  }
  if (login.identity === null) {
    const refused = identifyInitiator(login, request, values);
    if (refused !== null) return refused;
    if (login.identity!.targetName !== "") {
      answers.push(["TargetPortalGroupTag", String(login.policy.portalGroupTag)]);
    }
  }
  // Negotiate only after the session type is known: a discovery session gets different answers.
  answers.push(...negotiated());
  if (request.currentStage === loginStage.security) {
    const security = new Map(offers.filter(([key]) => securityKeys.has(key)));
    return applySecurityStep(
      login,
      request,
      answers,
      stepSecurity(login.security!, security, request.transit),
    );
  }
  // §6.3.2: an initiator that must authenticate may not skip the security stage.
  if (!isSecured(login)) {
    return refusal(request, loginStatus.authenticationFailed, "the security stage was skipped");
  }
  return sendAnswer(login, request, encodeText(answers));
}

/** Identifies the initiator from the first request. Returns a refusal, or null to continue. */
function identifyInitiator(
  login: Login,
  request: LoginRequest,
  values: ReadonlyMap<string, string>,
): LoginStep | null {
  const { policy } = login;
  const identified = identify(request, values);
  if (!identified.ok) return refusal(request, identified.status, identified.reason);
  const identity = { ...identified.identity, isOwner: policy.isOwner };
  // From here on a refusal is logged with the initiator's name.
  login.identity = identity;
  const address = identity.discovery ? null : policy.redirect(identity.initiatorName);
  if (address !== null) {
    // §13.8: in a redirect, TargetAddress has no portal group tag.
    return {
      type: "refuse",
      request,
      status: loginStatus.targetMovedTemporarily,
      reason: `${identity.targetName} is served by ${address}`,
      text: encodeText([["TargetAddress", address]]),
    };
  }
  // Checked before authentication, because the secrets are not known yet either. Initiators retry a
  // login that fails with this status (§11.13.5).
  if (!policy.isReady()) {
    const reason =
      "this brick does not know the volumes and access rules of its cluster yet, or is out of service";
    return refusal(request, loginStatus.serviceUnavailable, reason);
  }
  const proof = policy.proof(identity);
  if (proof.method === "none") {
    const refused = policy.admit(identity, request.tsih);
    if (refused !== null) return refusal(request, refused.status, refused.reason);
  }
  login.negotiation.discovery = identity.discovery;
  login.security = { proof, challenges: policy.challenges, security: { state: "method" } };
  return null;
}

function isSecured({ security }: Login): boolean {
  return security!.proof.method === "none" || security!.security.state === "proven";
}

function applySecurityStep(
  login: Login,
  request: LoginRequest,
  answers: readonly TextPair[],
  step: SecurityStep,
): LoginStep {
  switch (step.type) {
    case "refuse":
      return refusal(request, step.status, step.reason);
    case "answer":
      return sendAnswer(login, request, encodeText([...answers, ...step.pairs]));
    case "verify": {
      const identity = login.identity!;
      const before = login.security!.security;
      const verify = (): LoginStep => {
        const verified = step.verify();
        if (verified.type === "refuse") return refusal(request, verified.status, verified.reason);
        if (before.state === "response") login.policy.challenges.removePending(before.challenge);
        // Only an authenticated initiator learns which targets exist.
        const refused = login.policy.admit(identity, request.tsih);
        if (refused !== null) return refusal(request, refused.status, refused.reason);
        return sendAnswer(login, request, encodeText([...answers, ...verified.pairs]));
      };
      return { type: "verify", identity, verify };
    }
  }
}

/** Sends what fits in one PDU. The stage changes only with the last PDU of the answer. */
function sendAnswer(login: Login, request: LoginRequest, text: Buffer): LoginStep {
  if (text.length > loginAnswerBytesMax) {
    login.unsentText = text.subarray(loginAnswerBytesMax);
    const part = text.subarray(0, loginAnswerBytesMax);
    return answer(request, { transit: false, continues: true, text: part });
  }
  login.unsentText = null;
  // §6.3.3: an initiator that has not authenticated yet stays in the security stage.
  const transit = request.transit && isSecured(login);
  if (!transit) return answer(request, { transit, continues: false, text });
  login.stage = request.nextStage;
  if (request.nextStage !== loginStage.fullFeature) {
    return answer(request, { transit, continues: false, text });
  }
  settleParameters(login.negotiation.parameters);
  return { type: "accept", request, text, identity: login.identity! };
}

function answer(
  request: LoginRequest,
  { transit, continues, text }: { transit: boolean; continues: boolean; text: Buffer },
): LoginStep {
  const nextStage = transit ? request.nextStage : 0;
  return { type: "answer", request, transit, continues, nextStage, text };
}
