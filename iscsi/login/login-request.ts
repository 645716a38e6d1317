import { canonicalName } from "../../brick/logical-unit/iscsi-name.ts";
import { printable } from "../../brick/printable.ts";
import { bhsBytes, decode, loginRequest, type Values } from "../wire/pdu.ts";
import { loginStatus } from "./login-status.ts";

/** Parses a Login Request: its header and the initiator's identity (RFC 7143 §11.12). */

export type LoginRequest = Values<typeof loginRequest.fields>;

/** The login stage codes (RFC 7143 §11.12.3). */
export const loginStage = { security: 0, operational: 1, fullFeature: 3 } as const;

const aliasCharactersMax = 63;
/** Untrusted text in the log is cut to this length, just above that of the longest iSCSI name. */
const quotedCharactersMax = 256;

/** The initiator and what it logs in to, known from the first request (RFC 7143 §6.3.1). */
export interface LoginIdentity {
  /** The initiator's iSCSI name, in canonical form. `targetName` is canonical too. */
  initiatorName: string;
  /** The initiator's session id: six bytes, in hex. */
  isid: string;
  connectionId: number;
  discovery: boolean;
  /** Empty in a discovery session that names no target. */
  targetName: string;
  /** InitiatorAlias, for display: often the host name. Empty if none was sent. */
  alias: string;
  /** Whether the connection comes from this machine, from root or the user who runs the portal. */
  isOwner: boolean;
}

export interface Refusal {
  readonly status: number;
  readonly reason: string;
}

/** Copies the header's fields, because the request outlives its receive buffer. */
export function readLoginRequest(bhs: Buffer): LoginRequest {
  return decode(loginRequest, Buffer.from(bhs.subarray(0, bhsBytes)));
}

/**
 * What is wrong with a request's header, or null. `first` is the login's first request and `stage`
 * the stage that the login has reached. Both are null for the first request.
 */
export function headerFault(
  request: LoginRequest,
  first: LoginRequest | null,
  stage: number | null,
): Refusal | null {
  const error = (reason: string) => ({ status: loginStatus.initiatorError, reason });
  if (request.versionMin > 0) {
    return { status: loginStatus.unsupportedVersion, reason: `version ${request.versionMin}` };
  }
  const { currentStage, nextStage, transit } = request;
  // §11.12.1-3: Continue and Transit exclude each other, stages only advance, stage 2 is reserved.
  if (request.continue && transit) return error("C and T bits together");
  if (currentStage !== loginStage.security && currentStage !== loginStage.operational) {
    return error(`current stage ${currentStage}`);
  }
  if (transit && (nextStage <= currentStage || nextStage === 2)) {
    return error(`next stage ${nextStage} from ${currentStage}`);
  }
  if (stage !== null && currentStage !== stage) {
    return error(`current stage ${currentStage} in stage ${stage}`);
  }
  if (first === null) {
    // §11.12.5: the type 11b is reserved.
    return request.isid[0]! >>> 6 === 3 ? error("ISID of a reserved type") : null;
  }
  const same =
    first.isid.equals(request.isid) &&
    first.tsih === request.tsih &&
    first.connectionId === request.connectionId &&
    first.initiatorTaskTag === request.initiatorTaskTag &&
    // §11.12.8: all requests of one login carry the same CmdSN.
    first.cmdSn === request.cmdSn;
  return same ? null : error("ISID, TSIH, CID, task tag or CmdSN changed during login");
}

export function identify(
  request: LoginRequest,
  offers: ReadonlyMap<string, string>,
): { ok: true; identity: Omit<LoginIdentity, "isOwner"> } | ({ ok: false } & Refusal) {
  const missing = (key: string) => {
    const status = loginStatus.missingParameter;
    return { ok: false, status, reason: `no ${key}` } as const;
  };
  const initiator = offers.get("InitiatorName") ?? "";
  if (initiator === "") return missing("InitiatorName");
  const initiatorName = canonicalName(initiator);
  if (initiatorName === undefined) {
    const status = loginStatus.initiatorError;
    return { ok: false, status, reason: `InitiatorName ${quoted(initiator)} is not an iSCSI name` };
  }
  const sessionType = offers.get("SessionType") ?? "Normal";
  if (sessionType !== "Normal" && sessionType !== "Discovery") {
    const status = loginStatus.unsupportedSessionType;
    return { ok: false, status, reason: "SessionType is neither Normal nor Discovery" };
  }
  const discovery = sessionType === "Discovery";
  const target = offers.get("TargetName") ?? "";
  if (target === "" && !discovery) return missing("TargetName");
  const targetName = target === "" ? "" : canonicalName(target);
  if (targetName === undefined) {
    const status = loginStatus.notFound;
    return { ok: false, status, reason: `TargetName ${quoted(target)} is not an iSCSI name` };
  }
  const isid = request.isid.toString("hex");
  const { connectionId } = request;
  const alias = printable((offers.get("InitiatorAlias") ?? "").slice(0, aliasCharactersMax));
  const identity = { initiatorName, isid, connectionId, discovery, targetName, alias };
  return { ok: true, identity };
}

/** Quotes untrusted text for the log: truncated, with all but printable ASCII escaped. */
function quoted(text: string): string {
  const escaped = (character: string) =>
    `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`;
  return JSON.stringify(text.slice(0, quotedCharactersMax)).replace(/[^ -~]/g, escaped);
}
