import type { ClusterState } from "../../brick/cluster/cluster-state.ts";
import type { UnitOutcome } from "../../brick/logical-unit/unit-record.ts";

/** Why a command was refused, leaving the state unchanged. The message says how to correct it. */
export interface CommandFault {
  readonly code: /** The cluster has no state yet, or has one already. */
    | "not_initialised"
    | "already_initialised"
    /** The command names an object that does not exist. */
    | "unknown"
    /** A name, uuid or token that must be unique is already in use. */
    | "taken"
    | "token_refused"
    /** The compare-and-set failed. Read the state again before retrying. */
    | "stale"
    /** The brick runs from an older disk copy, has a stale boot number, or is a duplicate. */
    | "store_refused"
    /** The brick was declared lost, and must drop its map replicas before it returns. */
    | "given_up"
    /** The current state does not allow the command. */
    | "not_now"
    /** The command would change nothing. */
    | "no_change"
    | "bad_value"
    | "limit"
    /** The command would take a project beyond one of its quotas. */
    | "quota_exceeded"
    /** The users of a project may not give this command. */
    | "forbidden"
    /** The command's id is so old that the cluster can no longer tell whether it was applied. */
    | "expired"
    /** Applying the command threw, which is a bug in END. Every brick has skipped it. */
    | "failed"
    /** Only the Raft leader may propose this command. */
    | "leader_only"
    /** No leader answered in time: the command may or may not be applied. */
    | "unavailable";
  readonly message: string;
}

/**
 * `value` is the brick's number (initCluster, joinBrick), the attachment's epoch (attach), the
 * branch (createVolume, cloneVolume, rollbackVolume), the generation (beginSnapshot), the key
 * domain (reserveKeyDomain), the new view (changeView), the version of the unit's record
 * (changeUnit), or else 0. `outcome` is the SCSI result of a changeUnit, which may have changed
 * nothing.
 */
export type CommandResult =
  | { readonly ok: true; readonly value: number; readonly outcome?: UnitOutcome }
  | { readonly ok: false; readonly fault: CommandFault };

export interface Applied {
  readonly state: ClusterState;
  readonly result: CommandResult;
}

export function done(state: ClusterState, value = 0): Applied {
  return { state, result: { ok: true, value } };
}

export function answer(state: ClusterState, outcome: UnitOutcome, version: number): Applied {
  return { state, result: { ok: true, value: version, outcome } };
}

export function refuse(state: ClusterState, code: CommandFault["code"], message: string): Applied {
  return { state, result: { ok: false, fault: { code, message } } };
}
