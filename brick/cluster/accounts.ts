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

/** A viewer can see everything but secrets. An admin can do all that the command line can. */
export const roles = ["viewer", "admin"] as const;
export type Role = (typeof roles)[number];

export interface UserRecord {
  readonly role: Role;
  readonly password: PasswordHash;
  readonly madeMs: number;
}

/** A password hashed with scrypt (RFC 7914). */
export interface PasswordHash {
  /** The salt and the hash are both in hex. */
  readonly salt: string;
  readonly hash: string;
}

export interface SessionRecord {
  readonly user: string;
  /** When the session was last used. It is recorded only at intervals, so it may lag. */
  readonly usedMs: number;
}

export interface ApiTokenRecord {
  /** A unique name, by which the token is revoked. */
  readonly name: string;
  readonly role: Role;
  readonly madeMs: number;
  /** When the token expires, or 0 if it never does. */
  readonly endsMs: number;
}

export interface LoginLinkRecord {
  /** The role of the user who is created through the link. */
  readonly role: Role;
  readonly endsMs: number;
}

export const noAccounts: Accounts = { users: {}, sessions: {}, tokens: {}, links: {} };

/** A session expires after this much idle time. */
export const sessionIdleMsMax = 12 * 3_600_000;

/** The session's user, or null if the session has expired or the user was deleted. */
export function userOfSession(accounts: Accounts, hash: string, nowMs: number): string | null {
  const session = own(accounts.sessions, hash);
  if (session === undefined || nowMs - session.usedMs > sessionIdleMsMax) return null;
  return own(accounts.users, session.user) === undefined ? null : session.user;
}

/** The token with this hash, or null if it is unknown or has expired. */
export function tokenOf(accounts: Accounts, hash: string, nowMs: number): ApiTokenRecord | null {
  const token = own(accounts.tokens, hash);
  return token === undefined || hasEnded(token, nowMs) ? null : token;
}

export function linkOf(accounts: Accounts, hash: string, nowMs: number): LoginLinkRecord | null {
  const link = own(accounts.links, hash);
  return link === undefined || hasEnded(link, nowMs) ? null : link;
}

export function hasEnded({ endsMs }: { readonly endsMs: number }, nowMs: number): boolean {
  return endsMs !== 0 && nowMs >= endsMs;
}

/** Looks up a key, ignoring inherited properties such as "constructor". */
export function own<Value>(
  table: { readonly [key: string]: Value },
  key: string,
): Value | undefined {
  return Object.hasOwn(table, key) ? table[key] : undefined;
}
