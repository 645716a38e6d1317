import { assertNever } from "../../brick/assert.ts";
import { canonicalName } from "../../brick/logical-unit/iscsi-name.ts";
import { isSameSecret } from "../../brick/same-secret.ts";
import { parseNumber, type TextPair } from "../wire/text-keys.ts";
import type { ChapAccount, Proof } from "./authority.ts";
import {
  challengeBytes,
  challengeBytesMax,
  challengeBytesMin,
  chapResponse,
  chooseAlgorithm,
  decodeBinary,
  encodeBinary,
} from "./chap.ts";
import { loginStatus } from "./login-status.ts";

/**
 * The security stage of a login (RFC 7143 §6.3.2, §12.1), in which initiators authenticate.
 *
 *     method ──AuthMethod──▶ algorithm ──CHAP_A──▶ response ──CHAP_N, CHAP_R──▶ proven
 *        └──────────────────────── None, if no proof is needed ─────────────────▲
 */
export type Security =
  | { state: "method" }
  | { state: "algorithm" }
  | ({ state: "response" } & Challenge)
  | { state: "proven" };

interface Challenge {
  readonly algorithm: number;
  /** False if the initiator offers no algorithm that its account accepts: it will be refused. */
  readonly isAccepted: boolean;
  readonly identifier: number;
  readonly challenge: Buffer;
}

/** Makes challenges and remembers those that are not answered yet (RFC 7143 §9.2.1). */
export interface ChallengeSource {
  drawBytes(lengthBytes: number): Buffer;
  /** Whether we have sent the same challenge in any login that is in progress. */
  isPending(challenge: Buffer): boolean;
  addPending(challenge: Buffer): void;
  removePending(challenge: Buffer): void;
}

export type SecurityStep =
  | { type: "answer"; pairs: TextPair[] }
  | { type: "refuse"; status: number; reason: string }
  /** The CHAP response has arrived. The caller may delay `verify` to throttle guessing. */
  | { type: "verify"; verify: () => Exclude<SecurityStep, { type: "verify" }> };

/** The login keys for authentication, which `stepSecurity` answers. */
export const securityKeys: ReadonlySet<string> = new Set([
  "AuthMethod",
  "CHAP_A",
  "CHAP_I",
  "CHAP_C",
  "CHAP_N",
  "CHAP_R",
]);

export interface SecurityContext {
  readonly proof: Proof;
  readonly challenges: ChallengeSource;
  security: Security;
}

/** Handles one request's security keys. `transit`: the initiator wants to leave the stage. */
export function stepSecurity(
  context: SecurityContext,
  offers: ReadonlyMap<string, string>,
  transit: boolean,
): SecurityStep {
  const { proof, security } = context;
  switch (security.state) {
    case "method": {
      const methods = offers.get("AuthMethod")?.split(",");
      if (methods === undefined) {
        if (proof.method === "none" && !hasChapKeys(offers)) return { type: "answer", pairs: [] };
        return transit || hasChapKeys(offers) ? refuseProof("no AuthMethod") : emptyAnswer();
      }
      const wanted = proof.method === "none" ? "None" : "CHAP";
      if (!methods.includes(wanted)) return refuseProof(`AuthMethod is not ${wanted}`);
      context.security = { state: proof.method === "none" ? "proven" : "algorithm" };
      const answer: TextPair = ["AuthMethod", wanted];
      if (proof.method === "none" || !offers.has("CHAP_A"))
        return { type: "answer", pairs: [answer] };
      const next = chooseChap(context, offers);
      return next.type === "answer" ? { ...next, pairs: [answer, ...next.pairs] } : next;
    }
    case "algorithm":
      if (offers.size === 0 && !transit) return emptyAnswer();
      return chooseChap(context, offers);
    case "response":
      return takeResponse(context, security, offers);
    case "proven":
      return hasChapKeys(offers) ? refuseMalformed("CHAP keys after the proof") : emptyAnswer();
    default:
      return assertNever(security);
  }
}

function hasChapKeys(offers: ReadonlyMap<string, string>): boolean {
  return [...offers.keys()].some((key) => key.startsWith("CHAP_"));
}

function emptyAnswer(): SecurityStep {
  return { type: "answer", pairs: [] };
}

function refuseProof(reason: string): { type: "refuse"; status: number; reason: string } {
  return { type: "refuse", status: loginStatus.authenticationFailed, reason };
}

function refuseMissing(key: string): { type: "refuse"; status: number; reason: string } {
  return { type: "refuse", status: loginStatus.missingParameter, reason: `no ${key}` };
}

function refuseMalformed(reason: string): { type: "refuse"; status: number; reason: string } {
  return { type: "refuse", status: loginStatus.initiatorError, reason };
}

function accountOf(proof: Proof): ChapAccount | null {
  return proof.method === "chap" ? proof.account : null;
}

/**
 * Sends the challenge even if the initiator has no account or offers no accepted algorithm:
 * refusing it here would reveal which names have accounts.
 */
function chooseChap(
  context: SecurityContext,
  offers: ReadonlyMap<string, string>,
): Exclude<SecurityStep, { type: "verify" }> {
  const offered = offers.get("CHAP_A");
  if (offered === undefined) return refuseMissing("CHAP_A");
  const chosen = chooseAlgorithm(offered, accountOf(context.proof)?.algorithms ?? []);
  if (chosen === undefined) return refuseProof("no CHAP_A that is known");
  const { challenges } = context;
  const identifier = challenges.drawBytes(1)[0]!;
  const challenge = challenges.drawBytes(challengeBytes);
  challenges.addPending(challenge);
  context.security = { state: "response", ...chosen, identifier, challenge };
  return {
    type: "answer",
    pairs: [
      ["CHAP_A", String(chosen.algorithm)],
      ["CHAP_I", String(identifier)],
      ["CHAP_C", encodeBinary(challenge)],
    ],
  };
}

/** The initiator's challenge to the target, for mutual authentication. */
interface MutualChallenge {
  readonly identifier: number;
  readonly challenge: Buffer;
}

function takeResponse(
  context: SecurityContext,
  security: Challenge,
  offers: ReadonlyMap<string, string>,
): SecurityStep {
  const name = offers.get("CHAP_N");
  const responseText = offers.get("CHAP_R");
  if (name === undefined) return refuseMissing("CHAP_N");
  if (responseText === undefined) return refuseMissing("CHAP_R");
  const response = decodeBinary(responseText);
  if (response === undefined) return refuseMalformed("CHAP_R is not a binary value");
  const counter = readMutualChallenge(context, offers);
  if (counter !== null && "type" in counter) return counter;
  return {
    type: "verify",
    verify: () => verify(context, security, { name, response, counter }),
  };
}

function readMutualChallenge(
  context: SecurityContext,
  offers: ReadonlyMap<string, string>,
): MutualChallenge | null | { type: "refuse"; status: number; reason: string } {
  const identifierText = offers.get("CHAP_I");
  const challengeText = offers.get("CHAP_C");
  if (identifierText === undefined && challengeText === undefined) return null;
  if (identifierText === undefined) return refuseMissing("CHAP_I");
  if (challengeText === undefined) return refuseMissing("CHAP_C");
  const identifier = parseNumber(identifierText);
  if (identifier === undefined || identifier > 255) return refuseMalformed("CHAP_I is not a byte");
  const challenge = decodeBinary(challengeText);
  const length = challenge?.length ?? 0;
  if (challenge === undefined || length < challengeBytesMin || length > challengeBytesMax) {
    return refuseMalformed(`CHAP_C is not of ${challengeBytesMin} to ${challengeBytesMax} B`);
  }
  // §9.2.1: never answer our own challenge, on any connection (reflection attack).
  return context.challenges.isPending(challenge)
    ? refuseProof("CHAP_C is our own")
    : { identifier, challenge };
}

/** A dummy account for unknown initiators, so that timing does not reveal which ones exist. */
const noAccount: ChapAccount = {
  user: "",
  secret: Buffer.alloc(16),
  algorithms: [],
  mutual: null,
};

/**
 * Most hosts use their iSCSI name as the CHAP user, in whatever case they are configured with, so
 * iSCSI names are compared in canonical form. Other user names are compared byte for byte.
 */
function userBytes(user: string): Buffer {
  return Buffer.from(canonicalName(user) ?? user);
}

function verify(
  context: SecurityContext,
  { algorithm, isAccepted, identifier, challenge }: Challenge,
  given: { name: string; response: Buffer; counter: MutualChallenge | null },
): Exclude<SecurityStep, { type: "verify" }> {
  const known = accountOf(context.proof);
  const account = known ?? noAccount;
  const expected = chapResponse(algorithm, identifier, account.secret, challenge);
  const rightName = isSameSecret(userBytes(given.name), userBytes(account.user));
  const rightResponse = isSameSecret(given.response, expected);
  const right = rightName && rightResponse && isAccepted && known !== null;
  // Every failure has the same reason, so that it does not reveal which part was wrong.
  if (!right) return refuseProof("wrong name or response");
  const { counter } = given;
  const { mutual } = account;
  if (counter === null) {
    context.security = { state: "proven" };
    return { type: "answer", pairs: [] };
  }
  if (mutual === null)
    return refuseProof("it asks the target to authenticate, which has no secret");
  const ours = chapResponse(algorithm, counter.identifier, mutual.secret, counter.challenge);
  // §9.2.1: equal responses mean that one secret serves both directions.
  if (isSameSecret(ours, given.response)) return refuseProof("both sides have the same secret");
  context.security = { state: "proven" };
  return {
    type: "answer",
    pairs: [
      ["CHAP_N", mutual.user],
      ["CHAP_R", encodeBinary(ours)],
    ],
  };
}
