import type { LevelRange } from "../../brick/rpc/feature-level.ts";

/**
 * Operators, the dashboard and other programs all manage a cluster through one HTTP API, which
 * every brick serves. http/routes.ts has its table of routes, and client/ calls them. This file has
 * what both sides share: how a call ends, and how a brick joins.
 */

/** Why a call fails, and the HTTP status of each reason (RFC 9110 §15; RFC 4918 §11.5 for 507). */
export const statusOfFault = {
  /** The request itself is wrong, so a retry is useless. */
  invalid: 400,
  sign_in: 401,
  /** The caller's role does not allow it. */
  forbidden: 403,
  /** A secret, key or token is wrong, used up or expired. */
  refused: 403,
  quota_exceeded: 403,
  not_found: 404,
  exists: 409,
  /** The request conflicts with the cluster's current state. */
  conflict: 409,
  too_large: 413,
  too_many: 429,
  failed: 500,
  /** There is no leader, or a brick that is needed is down. A retry may succeed. */
  unavailable: 503,
  no_space: 507,
} as const;

export type AdminFaultCode = keyof typeof statusOfFault;

export interface AdminFault {
  code: AdminFaultCode;
  /** Says what was requested, why it failed, and what would help. */
  message: string;
  /** This brick cannot take calls now and has changed nothing, so another brick may be tried. */
  askAnother?: true | undefined;
  /** The message again, field by field, so that a form can use its own names for them. */
  wrongValues?: { field: string; text: string }[] | undefined;
  /** The boolean fields of the call that the message advises, as `force` for "use --force". */
  switches?: string[] | undefined;
}

export type AdminReply<T> = { ok: true; value: T } | { ok: false; fault: AdminFault };

export function faultReply(code: AdminFaultCode, message: string): AdminReply<never> {
  return { ok: false, fault: { code, message } };
}

/** The identity, addresses and capacity of a brick that wants to join. */
export interface JoinDetails {
  uuid: string;
  peerAddress: string;
  portalAddress: string;
  apiAddress: string;
  domain: string;
  capacityBytes: number;
  spare: boolean;
  witness?: true | undefined;
  /** The feature levels that its build knows. */
  levels?: LevelRange | undefined;
}

/** The answer to a machine that asks, before it joins, whether the network is ready for that. */
export interface JoinCheck {
  /** Those of its addresses that the asked brick could not connect to. */
  blocked: string[];
  /** The addresses at which the running bricks take traffic from other bricks. */
  peerAddresses: string[];
}

/** What a new brick receives when the cluster has admitted it. */
export interface JoinGrant {
  clusterId: string;
  number: number;
  secret: Buffer;
  /** The cluster's feature level. Absent means 1. */
  level?: number;
  peers: { number: number; peerAddress: string; apiAddress: string }[];
}
