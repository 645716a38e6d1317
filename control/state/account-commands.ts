import { z } from "zod";
import {
  type Accounts,
  hasEnded,
  linkOf,
  own,
  roles,
  sessionIdleMsMax,
} from "../../brick/cluster/accounts.ts";
import type { ClusterState } from "../../brick/cluster/cluster-state.ts";
import { apiTokenName, certificateCharactersMax, sealedKey, userName } from "./account-schema.ts";
import { type Applied, done, refuse } from "./command-result.ts";
import { type CommandIn, plainCommand } from "./command-row.ts";
import { isSealedBefore, refuseOldSeal } from "./secret-commands.ts";

/** Commands for users, their sessions, API tokens, and one-time links for setting a password. */

const usersMax = 256;
const apiTokensMax = 1024;
/** Beyond these limits the oldest entry is evicted, so a full table never blocks a sign-in. */
const sessionsMax = 1024;
const linksMax = 64;

const counter = z.int().min(0);
/** SHA-256 of a secret. */
const hash = z.string().regex(/^[0-9a-f]{64}$/, "64 lower-case hex digits");
const password = z.object({ salt: z.string().regex(/^[0-9a-f]{32}$/), hash });
const role = z.enum(roles);

/** `nowMs` is the submitting brick's wall clock. Records that have expired by then are dropped. */
export const accountCommands = {
  addLoginLink: plainCommand(addLoginLink, { hash, role, endsMs: counter, nowMs: counter }),
  /** Redeems a login link: creates the user or resets the password, and starts a session. */
  useLoginLink: plainCommand(useLoginLink, {
    hash,
    user: userName,
    password,
    session: hash,
    nowMs: counter,
  }),
  /** Changes a user's password, and revokes all of the user's sessions except `session`. */
  setPassword: plainCommand(setPassword, { user: userName, password, session: hash }),
  removeUser: plainCommand(removeUser, { user: userName }),
  addSession: plainCommand(addSession, { hash, user: userName, nowMs: counter }),
  /** Records that the session was used. Bricks send it periodically, not for each request. */
  noteSession: plainCommand(noteSession, { hash, nowMs: counter }),
  endSession: plainCommand(endSession, { hash }),
  addApiToken: plainCommand(addApiToken, {
    hash,
    name: apiTokenName,
    role,
    endsMs: counter,
    nowMs: counter,
  }),
  removeApiToken: plainCommand(removeApiToken, { name: apiTokenName }),
  /** Sets the TLS certificate that every brick presents to browsers. */
  setCertificate: plainCommand(setCertificate, {
    chain: z.string().max(certificateCharactersMax),
    sealedKey,
  }),
};
type CommandOf<Type> = CommandIn<typeof accountCommands, Type>;

function addLoginLink(state: ClusterState, command: CommandOf<"addLoginLink">): Applied {
  const { hash, role, endsMs, nowMs } = command;
  const live = Object.entries(state.accounts.links).filter(([, link]) => !hasEnded(link, nowMs));
  const links = Object.fromEntries([...live.slice(1 - linksMax), [hash, { role, endsMs }]]);
  return done(withAccounts(state, { links }));
}

function useLoginLink(state: ClusterState, command: CommandOf<"useLoginLink">): Applied {
  const { hash, user, password, session, nowMs } = command;
  const { accounts } = state;
  const link = linkOf(accounts, hash, nowMs);
  if (link === null) {
    const message = "this link was used already, or has expired; `endisk login` prints a new one";
    return refuse(state, "token_refused", message);
  }
  const { role } = link;
  const known = own(accounts.users, user);
  // A viewer's link must not take over an admin's account.
  if (known?.role === "admin" && role !== "admin") {
    return refuse(state, "taken", `there is a user ${user} already: choose another name`);
  }
  if (known === undefined && Object.keys(accounts.users).length >= usersMax) {
    return refuse(state, "limit", `cannot add user ${user}: the limit is ${usersMax}; remove one`);
  }
  const { [hash]: _used, ...links } = accounts.links;
  const madeMs = known?.madeMs ?? nowMs;
  const users = { ...accounts.users, [user]: { role, password, madeMs } };
  // The old password may be compromised, so the user's existing sessions are revoked.
  const others = Object.entries(accounts.sessions).filter(([, open]) => open.user !== user);
  const sessions = Object.fromEntries([...others, [session, { user, usedMs: nowMs }]]);
  return done(withAccounts(state, { users, links, sessions }));
}

function setPassword(state: ClusterState, command: CommandOf<"setPassword">): Applied {
  const { user, password, session } = command;
  const { users, sessions } = state.accounts;
  const record = own(users, user);
  if (record === undefined) return unknownUser(state, user);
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
  const { users, sessions } = state.accounts;
  if (own(users, user) === undefined) return unknownUser(state, user);
  const { [user]: _removed, ...others } = users;
  const left = Object.entries(sessions).filter(([, session]) => session.user !== user);
  return done(withAccounts(state, { users: others, sessions: Object.fromEntries(left) }));
}

function addSession(state: ClusterState, { hash, user, nowMs }: CommandOf<"addSession">): Applied {
  const { users, sessions } = state.accounts;
  if (own(users, user) === undefined) return unknownUser(state, user);
  const live = Object.entries(sessions)
    .filter(([, { usedMs }]) => nowMs - usedMs <= sessionIdleMsMax)
    .sort(([, a], [, b]) => a.usedMs - b.usedMs);
  const all = [...live.slice(1 - sessionsMax), [hash, { user, usedMs: nowMs }] as const];
  return done(withAccounts(state, { sessions: Object.fromEntries(all) }));
}

function noteSession(state: ClusterState, { hash, nowMs }: CommandOf<"noteSession">): Applied {
  const { sessions } = state.accounts;
  const session = own(sessions, hash);
  if (session === undefined) return refuse(state, "unknown", "this session has ended");
  if (nowMs <= session.usedMs) return refuse(state, "no_change", "a later use is on record");
  const noted = { ...sessions, [hash]: { ...session, usedMs: nowMs } };
  return done(withAccounts(state, { sessions: noted }));
}

function endSession(state: ClusterState, { hash }: CommandOf<"endSession">): Applied {
  const { sessions } = state.accounts;
  if (own(sessions, hash) === undefined) return refuse(state, "unknown", "this session has ended");
  const { [hash]: _ended, ...others } = sessions;
  return done(withAccounts(state, { sessions: others }));
}

function addApiToken(state: ClusterState, command: CommandOf<"addApiToken">): Applied {
  const { hash, name, role, endsMs, nowMs } = command;
  const { tokens } = state.accounts;
  if (Object.values(tokens).some((token) => token.name === name)) {
    const message = `cannot add API token ${name}: there is one of that name; remove it first`;
    return refuse(state, "taken", message);
  }
  if (Object.keys(tokens).length >= apiTokensMax) {
    const message = `cannot add API token ${name}: the limit is ${apiTokensMax} tokens; remove one`;
    return refuse(state, "limit", message);
  }
  const added = { ...tokens, [hash]: { name, role, madeMs: nowMs, endsMs } };
  return done(withAccounts(state, { tokens: added }));
}

function removeApiToken(state: ClusterState, { name }: CommandOf<"removeApiToken">): Applied {
  const { tokens } = state.accounts;
  const others = Object.entries(tokens).filter(([, token]) => token.name !== name);
  if (others.length === Object.keys(tokens).length) {
    return refuse(state, "unknown", `there is no API token ${name}`);
  }
  return done(withAccounts(state, { tokens: Object.fromEntries(others) }));
}

function setCertificate(
  state: ClusterState,
  { chain, sealedKey }: CommandOf<"setCertificate">,
): Applied {
  if (isSealedBefore(state, sealedKey)) return refuseOldSeal(state);
  return done({ ...state, certificate: { chain, sealedKey } });
}

function withAccounts(state: ClusterState, changed: Partial<Accounts>): ClusterState {
  return { ...state, accounts: { ...state.accounts, ...changed } };
}

function unknownUser(state: ClusterState, user: string): Applied {
  return refuse(state, "unknown", `there is no user ${user}`);
}
