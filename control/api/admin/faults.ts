import { noQuorumText } from "../../health/quorum.ts";
import type { BrickNode } from "../../node/brick-node.ts";
import type { CommandFault, CommandResult } from "../../state/command-result.ts";
import type { AdminFault, AdminFaultCode } from "../api.ts";

/** How the administration interface words what the cluster refuses. */

const faultCodes: Record<CommandFault["code"], AdminFaultCode> = {
  not_initialised: "unavailable",
  already_initialised: "conflict",
  unknown: "not_found",
  taken: "exists",
  token_refused: "refused",
  stale: "conflict",
  store_refused: "conflict",
  given_up: "conflict",
  not_now: "conflict",
  no_change: "conflict",
  bad_value: "invalid",
  limit: "conflict",
  expired: "unavailable",
  failed: "failed",
  leader_only: "failed",
  unavailable: "unavailable",
};

export interface FaultReply {
  readonly ok: false;
  readonly fault: AdminFault;
}

export function faultReply(code: AdminFaultCode, message: string): FaultReply {
  return { ok: false, fault: { code, message } };
}

export function refused(fault: CommandFault): FaultReply {
  return faultReply(faultCodes[fault.code], fault.message);
}

/**
 * What the caller is told if the command was not carried out; null: it was, or all is as the caller
 * wants it already. So a request can be repeated, by scripts too, and answers the present state.
 */
export function refusalOf(result: CommandResult): FaultReply | null {
  return result.ok || result.fault.code === "no_change" ? null : refused(result.fault);
}

export async function noQuorum(node: BrickNode): Promise<FaultReply> {
  const message = await noQuorumText(node);
  return { ok: false, fault: { code: "unavailable", message, askAnother: true } };
}
