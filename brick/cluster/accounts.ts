/**
 * Who may administer the cluster by its HTTP API. Secrets are kept as hashes only. Times are wall
 * clock, in milliseconds since 1970, as the brick that made the record knew it.
 */
export interface Accounts {
  readonly users: { readonly [name: string]: UserRecord };
  /** People who have signed in, by the SHA-256 of their cookie (hex). */
  readonly sessions: { readonly [hash: string]: SessionRecord };
  /** For programs, by the SHA-256 of the token (hex). */
  readonly tokens: { readonly [hash: string]: ApiTokenRecord };
  /** Each lets one person choose a name and a password, by the SHA-256 of its code (hex). */
  readonly links: { readonly [hash: string]: LoginLinkRecord };
}

/** What browsers are shown by every brick, beyond its own machine. */
export interface CertificateRecord {
  /** The certificate and those that vouch for it, as PEM text. */
  readonly chain: string;
  /** Its private key, sealed for the state (control/api/secret-seal.ts); hex digits. */
  readonly sealedKey: string;
}

/** `look` may see everything but secrets; `change` may do all that the command line can. */
export const roles = ["viewer", "admin"] as const;
export type Role = (typeof roles)[number];

export interface UserRecord {
  readonly role: Role;
  readonly password: PasswordHash;
  readonly madeMs: number;
}

/** RFC 7914, scrypt. */
export interface PasswordHash {
  /** Hex digits. */
  readonly salt: string;
  readonly hash: string;
}

export interface SessionRecord {
  readonly user: string;
  /** When it was used, give or take the time between two notes of it. */
  readonly usedMs: number;
}

export interface ApiTokenRecord {
  /** Unique; its owner removes it by this name. */
  readonly name: string;
  readonly role: Role;
  readonly madeMs: number;
  /** 0: it does not end. */
  readonly endsMs: number;
}

export interface LoginLinkRecord {
  /** The role that its user gets. */
  readonly role: Role;
  readonly endsMs: number;
}

export const noAccounts: Accounts = { users: {}, sessions: {}, tokens: {}, links: {} };

/** A session ends when it was not used for this long. */
export const sessionIdleMsMax = 12 * 3_600_000;

/** The session's user; null: it has ended, or its user is gone. */
export function userOfSession(accounts: Accounts, hash: string, nowMs: number): string | null {
  const session = own(accounts.sessions, hash);
  if (session === undefined || nowMs - session.usedMs > sessionIdleMsMax) return null;
  return own(accounts.users, session.user) === undefined ? null : session.user;
}

/** A token that is valid now; null: there is none. */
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

/** Safe for any name: every object has a property named "constructor". */
export function own<Value>(
  table: { readonly [key: string]: Value },
  key: string,
): Value | undefined {
  return Object.hasOwn(table, key) ? table[key] : undefined;
}
