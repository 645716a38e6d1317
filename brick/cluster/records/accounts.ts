import type { Owned } from "./projects.ts";

/**
 * The accounts for the HTTP API. Secrets are stored only as hashes. Times are in milliseconds since
 * 1970, by the wall clock of the brick that created the record.
 */
export interface Accounts {
  readonly users: { readonly [name: string]: UserRecord };
  /** Browser sessions, by the SHA-256 of the session cookie (hex). */
  readonly sessions: { readonly [hash: string]: SessionRecord };
  /** API tokens for programs, by the SHA-256 of the token (hex). */
  readonly tokens: { readonly [hash: string]: ApiTokenRecord };
  /** One-time links for choosing a user name and password, by the SHA-256 of the code (hex). */
  readonly links: { readonly [hash: string]: LoginLinkRecord };
}

/** The TLS certificate that every brick presents to browsers on other machines. */
export interface CertificateRecord {
  /** The certificate and its intermediate certificates, as PEM text. */
  readonly chain: string;
  /** The private key in hex, encrypted for the cluster state (control/api/secret-seal.ts). */
  readonly sealedKey: string;
}

/**
 * Each role may do all that the roles before it may. A viewer reads everything but secrets and the
 * data in volumes. An operator manages volumes, snapshots, hosts and backups. An admin manages the
 * cluster, and alone can reach its secret and the bricks' files. An account with a project has its
 * role inside that project only, and is never an admin.
 */
export const roles = ["viewer", "operator", "admin"] as const;
export type Role = (typeof roles)[number];

export function includesRole(held: Role, needed: Role): boolean {
  return roles.indexOf(held) >= roles.indexOf(needed);
}

/** A user or an API token. */
export interface Account {
  readonly kind: "user" | "token";
  readonly name: string;
}

/** A record that gives access, and ends with the account that made it (credential-commands.ts). */
export interface Made {
  /** Absent if a holder of the cluster secret made it. */
  readonly maker?: Account;
}

export function accountText({ kind, name }: Account): string {
  return `${kind === "user" ? "user" : "API token"} ${name}`;
}

export interface UserRecord extends Owned {
  readonly role: Role;
  readonly password: PasswordHash;
  readonly madeMs: number;
  /** The maker of the user's login link. A user does not end with it. */
  readonly invitedBy?: Account;
}

/** A password hashed with scrypt (RFC 7914). */
export interface PasswordHash {
  /** The salt and the hash are both in hex. */
  readonly salt: string;
  readonly hash: string;
}

export interface SessionRecord {
  readonly user: string;
  /** The address from which the user signed in, and when. */
  readonly from: string;
  readonly madeMs: number;
  /** When the session was last used. It is recorded only at intervals, so it may lag. */
  readonly usedMs: number;
}

export interface ApiTokenRecord extends Made, Owned {
  /** A unique name, by which the token is revoked. */
  readonly name: string;
  readonly role: Role;
  readonly madeMs: number;
  /** When the token expires, or 0 if it never does. */
  readonly expiresMs: number;
  /** The installation that has bound the token to itself, such as one cluster of Proxmox. */
  readonly client?: string;
}

export interface LoginLinkRecord extends Made, Owned {
  /** The role of the user who is created through the link. */
  readonly role: Role;
  /** If set, the link creates no user: it gives this user a new password, and keeps the role. */
  readonly user?: string;
  readonly expiresMs: number;
}

export interface JoinTokenRecord extends Made {
  /** The SHA-256 of the token's secret. */
  readonly hash: string;
  /** In cluster time. */
  readonly expiresMs: number;
  /** How many bricks it admits; one if absent. */
  readonly uses?: number;
  /** The uuids of the bricks that used the token. Each may retry while it is `joining`. */
  readonly usedBy?: readonly string[];
}

export const noAccounts: Accounts = { users: {}, sessions: {}, tokens: {}, links: {} };

/** A session expires after this much idle time. */
export const sessionIdleMsMax = 12 * 3_600_000;
/** A session expires this long after its sign-in, so that use cannot keep a stolen one alive. */
export const sessionMsMax = 7 * 24 * 3_600_000;

/** The last instant at which the session is valid, unless it is used again. */
export function sessionEndMs({ madeMs, usedMs }: SessionRecord): number {
  return Math.min(usedMs + sessionIdleMsMax, madeMs + sessionMsMax);
}

export function isSessionLive(session: SessionRecord, nowMs: number): boolean {
  return nowMs <= sessionEndMs(session);
}

/** The session's user, or null if the session has expired or the user was deleted. */
export function userOfSession(accounts: Accounts, hash: string, nowMs: number): string | null {
  const session = own(accounts.sessions, hash);
  if (session === undefined || !isSessionLive(session, nowMs)) return null;
  return own(accounts.users, session.user) === undefined ? null : session.user;
}

/** The token with this hash, or null if it is unknown or has expired. */
export function tokenOf(accounts: Accounts, hash: string, nowMs: number): ApiTokenRecord | null {
  const token = own(accounts.tokens, hash);
  return token === undefined || hasEnded(token, nowMs) ? null : token;
}

export function tokenNamed({ tokens }: Accounts, name: string): ApiTokenRecord | undefined {
  return Object.values(tokens).find((token) => token.name === name);
}

export function linkOf(accounts: Accounts, hash: string, nowMs: number): LoginLinkRecord | null {
  const link = own(accounts.links, hash);
  return link === undefined || hasEnded(link, nowMs) ? null : link;
}

export function hasEnded({ expiresMs }: { readonly expiresMs: number }, nowMs: number): boolean {
  return expiresMs !== 0 && nowMs >= expiresMs;
}

/** Looks up a key, ignoring inherited properties such as "constructor". */
export function own<Value>(
  table: { readonly [key: string]: Value },
  key: string,
): Value | undefined {
  return Object.hasOwn(table, key) ? table[key] : undefined;
}
