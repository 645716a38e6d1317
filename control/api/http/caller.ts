import {
  type Accounts,
  accountText,
  tokenOf,
  userOfSession,
} from "../../../brick/cluster/records/accounts.ts";
import { printable } from "../../../brick/printable.ts";
import { secretHash } from "../accounts/secrets.ts";
import type { Caller } from "../admin/admin.ts";

/**
 * Authenticates requests.
 *
 * The command line proves that it knows the cluster secret, and is an admin. Other programs send an
 * API token. A browser sends a session cookie, even with requests that another site's page causes.
 * So a request without a token must come from our own page: its Host must be a name of this brick,
 * and its Origin must be that Host.
 *
 * A browser also sends the cookie to every other port of the host, where another user's server may
 * listen. So the cookie has only half of a session's secret. The page keeps the other half in
 * storage that belongs to its origin, and sends it in a header.
 */

export const sessionKeyHeader = "endisk-session-key";

/** The parts of a request that authentication needs. */
export interface RequestFacts {
  readonly method: string;
  readonly headers: Readonly<Record<string, string | string[] | undefined>>;
  /** The client's address. */
  readonly remote: string;
  /** The origin of `--public-url` if the request's Host is that one, otherwise null. */
  readonly publicOrigin: string | null;
  readonly isEncrypted: boolean;
  /** The caller's name if it has proved that it knows the cluster secret, otherwise null. */
  memberName(): string | null;
}

export interface CallerDeps {
  readonly accounts: Accounts;
  readonly nowMs: number;
  /** Whether `name`, in lower case, is a valid Host for this brick. */
  isOurName(name: string): boolean;
  readonly cookieName: string;
}

export type CallerFault = { readonly code: "sign_in" | "forbidden"; readonly message: string };

/** Returns null for an anonymous caller. */
export function callerOf(facts: RequestFacts, deps: CallerDeps): Caller | CallerFault | null {
  const { accounts, nowMs } = deps;
  const from = `from ${facts.remote}`;
  const member = facts.memberName();
  if (member !== null)
    return { role: "admin", by: printable(member), account: null, session: null };
  const token = bearerToken(facts);
  if (token !== null) {
    const record = tokenOf(accounts, secretHash(token), nowMs);
    if (record !== null) {
      const account = { kind: "token", name: record.name } as const;
      const { role, project } = record;
      const by = `API token ${record.name} ${from}`;
      return { role, ...(project && { project }), by, account, session: null };
    }
    return { code: "sign_in", message: "this API token is wrong, was removed, or has expired" };
  }
  const foreign = foreignFault(facts, deps.isOurName);
  if (foreign !== null) return foreign;
  const cookie = cookieNamed(facts, deps.cookieName);
  if (cookie !== null) {
    const hash = secretHash(cookie + textOf(facts.headers[sessionKeyHeader]));
    const user = userOfSession(accounts, hash, nowMs);
    if (user !== null) {
      const { role, project } = accounts.users[user]!;
      const account = { kind: "user", name: user } as const;
      return {
        role,
        ...(project && { project }),
        by: `${user} ${from}`,
        account,
        session: { user, hash },
      };
    }
  }
  return null;
}

/** Names the account whose share a caller uses, whatever address it calls from. */
export function accountOf({ account }: Caller): string {
  return account === null ? "cluster secret" : accountText(account);
}

/** Guards against cross-site requests. Returns null if the request comes from our own page. */
function foreignFault(
  { method, headers, isEncrypted, publicOrigin }: RequestFacts,
  isOurName: CallerDeps["isOurName"],
): CallerFault | null {
  const wrongHost = hostFault({ headers, publicOrigin }, isOurName);
  if (wrongHost !== null) return wrongHost;
  const origin = headers.origin;
  const own = publicOrigin ?? `${isEncrypted ? "https" : "http"}://${textOf(headers.host)}`;
  const site = textOf(headers["sec-fetch-site"]);
  const isForeign =
    origin !== undefined ? origin !== own : !["", "same-origin", "none"].includes(site);
  if (isForeign) {
    const message =
      "pages of other sites may not use this API; a reverse proxy must pass on the Host of `--public-url`";
    return { code: "forbidden", message };
  }
  // Require JSON: any site's form can post other types, and old browsers then send no Origin.
  const isJson = /^application\/json\b/i.test(textOf(headers["content-type"]));
  if (method !== "GET" && !isJson) {
    return { code: "forbidden", message: "send the header `content-type: application/json`" };
  }
  return null;
}

/** Guards against DNS rebinding: the Host must be an IP address or a known name of this brick. */
export function hostFault(
  { headers, publicOrigin }: Pick<RequestFacts, "headers" | "publicOrigin">,
  isOurName: CallerDeps["isOurName"],
): CallerFault | null {
  if (publicOrigin !== null) return null;
  const host = textOf(headers.host);
  const name = hostNameOf(host);
  if (name !== null && (isAddress(name) || isOurName(name))) return null;
  const message = `this brick is not known as ${JSON.stringify(host)}: use its address or a name that its certificate has, or start it with --public-url; a reverse proxy must pass on the Host of that URL, with its port`;
  return { code: "forbidden", message };
}

function bearerToken({ headers }: RequestFacts): string | null {
  return /^Bearer +([\w.~+/=-]+)$/i.exec(textOf(headers.authorization))?.[1] ?? null;
}

function cookieNamed({ headers }: RequestFacts, name: string): string | null {
  for (const pair of textOf(headers.cookie).split("; ")) {
    if (pair.startsWith(`${name}=`)) return pair.slice(name.length + 1);
  }
  return null;
}

/** The host of "HOST" or "HOST:PORT", in lower case and without brackets. */
function hostNameOf(text: string): string | null {
  const match = /^(?:\[([0-9a-f:.]+)\]|([\w.-]+))(?::\d{1,5})?$/i.exec(text);
  return (match?.[1] ?? match?.[2])?.toLowerCase() ?? null;
}

function isAddress(name: string): boolean {
  return name.includes(":") || /^\d{1,3}(?:\.\d{1,3}){3}$/.test(name) || name === "localhost";
}

function textOf(header: string | string[] | undefined): string {
  return typeof header === "string" ? header : "";
}
