import type { ClusterState } from "../../../brick/cluster/cluster-state.ts";
import {
  type Account,
  type Accounts,
  accountText,
  includesRole,
  type Made,
  own,
  tokenNamed,
} from "../../../brick/cluster/records/accounts.ts";
import type { AttachTokenRecord } from "../../../brick/cluster/records/initiator-records.ts";
import { credentialId } from "../accounts/account-schema.ts";
import { type Applied, done, refuse } from "../command-result.ts";
import { type CommandIn, plainCommand } from "../command-row.ts";
import { kept } from "../tables.ts";

/**
 * Removing an account must end its access, including all that it has handed out. Only admins make
 * API tokens, login links and join tokens, and each records its maker. Every command that removes
 * or demotes an account passes its result through `withoutOrphanedCredentials`, so the state never
 * holds a credential whose maker is no admin. Attach tokens need only an operator.
 */

export const credentialCommands = {
  /** Revokes an API token, a login link, a join token or a session. */
  revokeCredential: plainCommand(revokeCredential, { id: credentialId }),
};
type CommandOf<Type> = CommandIn<typeof credentialCommands, Type>;

/** A credential's id is the start of its key: of its secret's hash, or a join token's own id. */
export function credentialIdOf(key: string): string {
  return key.slice(0, 16);
}

function revokeCredential(state: ClusterState, { id }: CommandOf<"revokeCredential">): Applied {
  const isKept = (_record: object, key: string) => credentialIdOf(key) !== id;
  const after = withAttachTokens(withCredentials(state, isKept), isKept);
  if (after !== state) return done(withoutOrphanedCredentials(after));
  return refuse(state, "unknown", `there is no credential ${id}: it was revoked, used or expired`);
}

/** Refuses a request that was under way when its caller was removed or demoted. */
export function makerRefusal(state: ClusterState, maker: Account | undefined): Applied | null {
  if (maker === undefined || adminsOf(state.accounts).has(accountText(maker))) return null;
  return refuse(state, "token_refused", `${accountText(maker)} is no longer an admin`);
}

/** Whether the maker still may manage volumes. A holder of the cluster secret always may. */
export function isOperator(accounts: Accounts, maker: Account | undefined): boolean {
  if (maker === undefined) return true;
  const { kind, name } = maker;
  const account = kind === "user" ? own(accounts.users, name) : tokenNamed(accounts, name);
  return account !== undefined && includesRole(account.role, "operator");
}

/** Drops the credentials whose maker is no admin, or whose user is gone, and all that they made. */
export function withoutOrphanedCredentials(state: ClusterState): ClusterState {
  // A token is always added after its maker, so one pass in that order follows every chain.
  const admins = adminsOf({ ...state.accounts, tokens: {} });
  const hasMaker = ({ maker }: Made) => maker === undefined || admins.has(accountText(maker));
  for (const token of Object.values(state.accounts.tokens)) {
    if (token.role === "admin" && hasMaker(token)) {
      admins.add(accountText({ kind: "token", name: token.name }));
    }
  }
  const hasUser = ({ user }: Credential) =>
    user === undefined || own(state.accounts.users, user) !== undefined;
  const after = withCredentials(state, (record) => hasMaker(record) && hasUser(record));
  return withAttachTokens(after, ({ maker }) => isOperator(after.accounts, maker));
}

/**
 * Anybody who had the old cluster secret could make credentials. Login links are easy to make
 * again, and join, site and attach tokens are derived from the secret, so all of them end. Programs
 * depend on API tokens, so those that were made with the secret end only on request.
 */
export function withoutOldSecretCredentials(
  state: ClusterState,
  revokesTokens: boolean,
): ClusterState {
  const tokens = kept(state.accounts.tokens, ({ maker }) => !revokesTokens || maker !== undefined);
  const accounts = { ...state.accounts, tokens, links: {} };
  const derived = { joinTokens: {}, siteTokens: {}, attachTokens: {} };
  return withoutOrphanedCredentials({ ...state, accounts, ...derived });
}

export function withoutExpiredTokens(state: ClusterState, nowMs: number): ClusterState {
  const joinTokens = kept(state.joinTokens, ({ expiresMs }) => expiresMs > nowMs);
  const siteTokens = kept(state.siteTokens, ({ expiresMs }) => expiresMs > nowMs);
  return withAttachTokens(
    { ...state, joinTokens, siteTokens },
    ({ expiresMs }) => expiresMs > nowMs,
  );
}

/** A used-up join token serves only retries. It ends when its bricks have started or left. */
export function withoutUsedJoinTokens(state: ClusterState): ClusterState {
  if (Object.keys(state.joinTokens).length === 0) return state;
  const joining = Object.values(state.bricks).filter(({ status }) => status === "joining");
  const joinTokens = kept(
    state.joinTokens,
    ({ uses = 1, usedBy = [] }) =>
      usedBy.length < uses || joining.some(({ uuid }) => usedBy.includes(uuid)),
  );
  return joinTokens === state.joinTokens ? state : { ...state, joinTokens };
}

/** Names the API tokens, login links and join tokens that `after` lacks, as "API token nightly". */
export function revokedBetween(before: ClusterState, after: ClusterState): string[] {
  const gone = (tableOf: (state: ClusterState) => object) =>
    Object.keys(tableOf(before)).filter((key) => !Object.hasOwn(tableOf(after), key));
  const { tokens } = before.accounts;
  return [
    ...gone(({ accounts }) => accounts.tokens).map((key) => `API token ${tokens[key]!.name}`),
    ...gone(({ accounts }) => accounts.links).map((key) => `login link ${credentialIdOf(key)}`),
    ...gone(({ joinTokens }) => joinTokens).map((key) => `join token ${key}`),
    ...gone(({ siteTokens }) => siteTokens).map((key) => `site token ${credentialIdOf(key)}`),
    ...gone(({ attachTokens }) => attachTokens).map((key) => `attach token ${key}`),
  ];
}

function adminsOf({ users, tokens }: Accounts): Set<string> {
  const accounts = [
    ...Object.entries(users).map(([name, { role }]) => ({ kind: "user", name, role }) as const),
    ...Object.values(tokens).map(({ name, role }) => ({ kind: "token", name, role }) as const),
  ];
  return new Set(accounts.filter(({ role }) => role === "admin").map(accountText));
}

type Credential = Made & { readonly user?: string };

/** Keeps the credentials that pass the test. Returns the same state if all of them do. */
function withCredentials(
  state: ClusterState,
  isKept: (record: Credential, key: string) => boolean,
): ClusterState {
  const old = state.accounts;
  const tokens = kept(old.tokens, isKept);
  const links = kept(old.links, isKept);
  const sessions = kept(old.sessions, isKept);
  const joinTokens = kept(state.joinTokens, isKept);
  const siteTokens = kept(state.siteTokens, isKept);
  const isSame = tokens === old.tokens && links === old.links && sessions === old.sessions;
  if (isSame && joinTokens === state.joinTokens && siteTokens === state.siteTokens) return state;
  return { ...state, accounts: { ...old, tokens, links, sessions }, joinTokens, siteTokens };
}

function withAttachTokens(
  state: ClusterState,
  isKept: (token: AttachTokenRecord, id: string) => boolean,
): ClusterState {
  const attachTokens = kept(state.attachTokens, isKept);
  return attachTokens === state.attachTokens ? state : { ...state, attachTokens };
}
