import { z } from "zod";
import type { ClusterState } from "../../../brick/cluster/cluster-state.ts";
import {
  type Accounts,
  hasEnded,
  isSessionLive,
  linkOf,
  own,
  type Role,
  roles,
  type SessionRecord,
  tokenNamed,
} from "../../../brick/cluster/records/accounts.ts";
import { isSealedBefore, refuseOldSeal } from "../bricks/secret-commands.ts";
import { type Applied, done, refuse } from "../command-result.ts";
import { type CommandIn, plainCommand } from "../command-row.ts";
import { makerRefusal, withoutOrphanedCredentials } from "../hosts/credential-commands.ts";
import { limits } from "../limits/limits.ts";
import { projectName } from "../values.ts";
import {
  apiTokenName,
  certificateCharactersMax,
  maker,
  sealedKey,
  tokenClientId,
  userName,
} from "./account-schema.ts";

/** Commands for users, their sessions, API tokens, and one-time links for setting a password. */

const usersMax = limits.users.max;
const apiTokensMax = limits.apiTokens.max;
/** Beyond these limits the oldest entry is evicted, so a full table never blocks a sign-in. */
export const sessionsPerUserMax = 16;
const linksMax = 64;

const counter = z.int().min(0);
/** SHA-256 of a secret. */
const hash = z.string().regex(/^[0-9a-f]{64}$/, "64 lower-case hex digits");
const password = z.object({ salt: z.string().regex(/^[0-9a-f]{32}$/), hash });
const role = z.enum(roles);
const project = projectName.optional();
/** The address from which a user signs in. */
const from = z.string().max(64);

/** `nowMs` is the submitting brick's wall clock. Records that have expired by then are dropped. */
export const accountCommands = {
  addLoginLink: plainCommand(addLoginLink, {
    hash,
    role,
    project,
    user: userName.optional(),
    maker,
    expiresMs: counter,
    nowMs: counter,
  }),
  /** Redeems a login link: creates the user or resets the password, and starts a session. */
  useLoginLink: plainCommand(useLoginLink, {
    hash,
    user: userName,
    password,
    session: hash,
    from,
    nowMs: counter,
  }),
  /** Changes a user's password, and revokes all of the user's sessions except `session`. */
  setPassword: plainCommand(setPassword, { user: userName, password, session: hash }),
  removeUser: plainCommand(removeUser, { user: userName }),
  /** `maker` keeps a request that an admin sent before a demotion from undoing that. */
  setUserRole: plainCommand(setUserRole, { user: userName, role, maker }),
  /** `salt` is that of the password that was checked, which may have been replaced meanwhile. */
  addSession: plainCommand(addSession, {
    hash,
    user: userName,
    salt: password.shape.salt,
    from,
    nowMs: counter,
  }),
  /** Records that the session was used. Bricks send it periodically, not for each request. */
  noteSession: plainCommand(noteSession, { hash, nowMs: counter }),
  endSession: plainCommand(endSession, { hash }),
  addApiToken: plainCommand(addApiToken, {
    hash,
    name: apiTokenName,
    role,
    project,
    maker,
    expiresMs: counter,
    nowMs: counter,
  }),
  removeApiToken: plainCommand(removeApiToken, { name: apiTokenName }),
  /** The first client keeps the token. Another one needs a new token, which revokes this one. */
  bindApiToken: plainCommand(bindApiToken, { name: apiTokenName, client: tokenClientId }),
  /** Sets the TLS certificate that every brick presents to browsers. */
  setCertificate: plainCommand(setCertificate, {
    chain: z.string().max(certificateCharactersMax),
    sealedKey,
    /** The sealed key of the certificate that must still be in use. */
    replaces: sealedKey.optional(),
  }),
};
type CommandOf<Type> = CommandIn<typeof accountCommands, Type>;

function addLoginLink(state: ClusterState, command: CommandOf<"addLoginLink">): Applied {
  const { hash, role, project, user, maker, expiresMs, nowMs } = command;
  const refusal = makerRefusal(state, maker) ?? roleRefusal(state, role, project);
  if (refusal !== null) return refusal;
  if (user !== undefined && own(state.accounts.users, user) === undefined) {
    return unknownUser(state, user);
  }
  const link = {
    role,
    expiresMs,
    ...(project && { project }),
    ...(user && { user }),
    ...(maker && { maker }),
  };
  const live = Object.entries(state.accounts.links).filter(([, link]) => !hasEnded(link, nowMs));
  const links = Object.fromEntries([...live.slice(1 - linksMax), [hash, link]]);
  return done(withAccounts(state, { links }));
}

function useLoginLink(state: ClusterState, command: CommandOf<"useLoginLink">): Applied {
  const { hash, user, password, session, from, nowMs } = command;
  const { accounts } = state;
  const link = linkOf(accounts, hash, nowMs);
  if (link === null) {
    const message = "this link was used already, or has expired; `endisk login` prints a new one";
    return refuse(state, "token_refused", message);
  }
  const known = own(accounts.users, user);
  if (link.user !== undefined && link.user !== user) {
    return refuse(state, "token_refused", `this link is for user ${link.user}, not for ${user}`);
  }
  if (link.user === undefined && known !== undefined) {
    const message = `there is a user ${user} already: choose another name, or get a link for a new password from \`endisk login --user ${user}\``;
    return refuse(state, "taken", message);
  }
  if (known === undefined && Object.keys(accounts.users).length >= usersMax) {
    return refuse(state, "limit", `cannot add user ${user}: the limit is ${usersMax}; remove one`);
  }
  const { [hash]: _used, ...links } = accounts.links;
  const { role, project, maker } = link;
  const added = {
    role,
    madeMs: nowMs,
    ...(project && { project }),
    ...(maker && { invitedBy: maker }),
  };
  const users = { ...accounts.users, [user]: { ...(known ?? added), password } };
  // The old password may be compromised, so the user's existing sessions are revoked.
  const others = Object.entries(accounts.sessions).filter(([, open]) => open.user !== user);
  const sessions = Object.fromEntries([...others, [session, newSession(user, from, nowMs)]]);
  return done(withAccounts(state, { users, links, sessions }));
}

function setPassword(state: ClusterState, command: CommandOf<"setPassword">): Applied {
  const { user, password, session } = command;
  const { users, sessions } = state.accounts;
  const record = own(users, user);
  if (record === undefined) return unknownUser(state, user);
  // The session may have been revoked while its request was under way.
  if (own(sessions, session)?.user !== user) return endedSession(state);
  const left = Object.entries(sessions).filter(
    ([hash, open]) => open.user !== user || hash === session,
  );
  return done(
    withAccounts(state, {
      users: { ...users, [user]: { ...record, password } },
      sessions: Object.fromEntries(left),
    }),
  );
}

function removeUser(state: ClusterState, { user }: CommandOf<"removeUser">): Applied {
  const { users } = state.accounts;
  if (own(users, user) === undefined) return unknownUser(state, user);
  const { [user]: _removed, ...others } = users;
  return done(withoutOrphanedCredentials(withAccounts(state, { users: others })));
}

function setUserRole(state: ClusterState, command: CommandOf<"setUserRole">): Applied {
  const { user, role, maker } = command;
  const record = own(state.accounts.users, user);
  const refusal = makerRefusal(state, maker) ?? roleRefusal(state, role, record?.project);
  if (refusal !== null) return refusal;
  if (record === undefined) return unknownUser(state, user);
  if (record.role === role) return refuse(state, "no_change", `user ${user} has that role`);
  const users = { ...state.accounts.users, [user]: { ...record, role } };
  return done(withoutOrphanedCredentials(withAccounts(state, { users })));
}

/** A user with too many sessions loses the least recently used. Other users lose none. */
function addSession(state: ClusterState, command: CommandOf<"addSession">): Applied {
  const { hash, user, salt, from, nowMs } = command;
  const { users, sessions } = state.accounts;
  if (own(users, user)?.password.salt !== salt) {
    return refuse(state, "token_refused", `the password of user ${user} is no longer valid`);
  }
  const live = Object.entries(sessions).filter(([, session]) => isSessionLive(session, nowMs));
  const others = live.filter(([, session]) => session.user !== user);
  const newest = live
    .filter(([, session]) => session.user === user)
    .sort(([, a], [, b]) => a.usedMs - b.usedMs)
    .slice(1 - sessionsPerUserMax);
  const all = [...others, ...newest, [hash, newSession(user, from, nowMs)] as const];
  return done(withAccounts(state, { sessions: Object.fromEntries(all) }));
}

function newSession(user: string, from: string, nowMs: number): SessionRecord {
  return { user, from, madeMs: nowMs, usedMs: nowMs };
}

function noteSession(state: ClusterState, { hash, nowMs }: CommandOf<"noteSession">): Applied {
  const { sessions } = state.accounts;
  const session = own(sessions, hash);
  if (session === undefined) return endedSession(state);
  if (nowMs <= session.usedMs) return refuse(state, "no_change", "a later use is on record");
  const noted = { ...sessions, [hash]: { ...session, usedMs: nowMs } };
  return done(withAccounts(state, { sessions: noted }));
}

function endSession(state: ClusterState, { hash }: CommandOf<"endSession">): Applied {
  const { sessions } = state.accounts;
  if (own(sessions, hash) === undefined) return endedSession(state);
  const { [hash]: _ended, ...others } = sessions;
  return done(withAccounts(state, { sessions: others }));
}

function addApiToken(state: ClusterState, command: CommandOf<"addApiToken">): Applied {
  const { hash, name, role, project, maker, expiresMs, nowMs } = command;
  const { tokens } = state.accounts;
  const refusal = makerRefusal(state, maker) ?? roleRefusal(state, role, project);
  if (refusal !== null) return refusal;
  if (tokenNamed(state.accounts, name) !== undefined) {
    const message = `cannot add API token ${name}: there is one of that name; remove it first`;
    return refuse(state, "taken", message);
  }
  if (Object.keys(tokens).length >= apiTokensMax) {
    const message = `cannot add API token ${name}: the limit is ${apiTokensMax} tokens; remove one`;
    return refuse(state, "limit", message);
  }
  const token = {
    name,
    role,
    madeMs: nowMs,
    expiresMs,
    ...(project && { project }),
    ...(maker && { maker }),
  };
  return done(withAccounts(state, { tokens: { ...tokens, [hash]: token } }));
}

function removeApiToken(state: ClusterState, { name }: CommandOf<"removeApiToken">): Applied {
  const { tokens } = state.accounts;
  const others = Object.entries(tokens).filter(([, token]) => token.name !== name);
  if (others.length === Object.keys(tokens).length) {
    return refuse(state, "unknown", `there is no API token ${name}`);
  }
  const after = withAccounts(state, { tokens: Object.fromEntries(others) });
  return done(withoutOrphanedCredentials(after));
}

function bindApiToken(state: ClusterState, { name, client }: CommandOf<"bindApiToken">): Applied {
  const { tokens } = state.accounts;
  const [hash, token] = Object.entries(tokens).find(([, one]) => one.name === name) ?? [];
  if (token === undefined) return refuse(state, "unknown", `there is no API token ${name}`);
  if (token.client === undefined) {
    return done(withAccounts(state, { tokens: { ...tokens, [hash!]: { ...token, client } } }));
  }
  return token.client === client
    ? refuse(state, "no_change", `API token ${name} is bound to this client already`)
    : refuse(state, "taken", `API token ${name} is bound to another client; make a new token`);
}

function setCertificate(
  state: ClusterState,
  { chain, sealedKey, replaces }: CommandOf<"setCertificate">,
): Applied {
  if (isSealedBefore(state, sealedKey)) return refuseOldSeal(state);
  if (replaces !== undefined && replaces !== state.certificate?.sealedKey) {
    return refuse(state, "stale", "the certificate has been replaced meanwhile");
  }
  return done({ ...state, certificate: { chain, sealedKey } });
}

function roleRefusal(state: ClusterState, role: Role, project?: string): Applied | null {
  if (project === undefined || role !== "admin") return null;
  const message = `project ${project} cannot have the role admin; choose viewer or operator`;
  return refuse(state, "bad_value", message);
}

function withAccounts(state: ClusterState, changed: Partial<Accounts>): ClusterState {
  return { ...state, accounts: { ...state.accounts, ...changed } };
}

function unknownUser(state: ClusterState, user: string): Applied {
  return refuse(state, "unknown", `there is no user ${user}`);
}

function endedSession(state: ClusterState): Applied {
  return refuse(state, "unknown", "this session has ended");
}
