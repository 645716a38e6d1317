import { z } from "zod";
import { isReachable } from "../../../brick/cluster/cluster-state.ts";
import {
  accountText,
  hasEnded,
  own,
  roles,
  tokenNamed,
} from "../../../brick/cluster/records/accounts.ts";
import { isLoopback, parseAddress } from "../../../brick/rpc/address.ts";
import { apiTokenName, tokenClientId, userName } from "../../state/accounts/account-schema.ts";
import type { Command } from "../../state/commands.ts";
import { projectName } from "../../state/values.ts";
import type { Admin } from "../admin/admin.ts";
import { pageInput, pageOf } from "../admin/lists.ts";
import { Refusal } from "../admin/refusal.ts";
import { route } from "../admin/route.ts";
import { brickHosts } from "../certificate.ts";
import { apiToken, revocation, session, user } from "../resources/cluster-resources.ts";
import { about, knownTime, listOf, timeOf } from "../resources/fields.ts";
import { certificateCommand, currentCertificate, selfSigned } from "./certificates.ts";
import { isCommonPassword } from "./common-passwords.ts";
import { makerText, revoke } from "./credential-routes.ts";
import {
  hashPassword,
  isNobodysPassword,
  isPassword,
  makeSecretText,
  noPassword,
  passwordCharactersMax,
  passwordCharactersMin,
  secretHash,
} from "./secrets.ts";

const linkMinutesDefault = 10;
const linkMinutesMax = 24 * 60;
const dayMs = 24 * 3_600_000;
const apiTokenDaysMax = 3650;

const role = z.enum(roles).meta({
  description:
    "viewer: reads; operator: manages volumes, snapshots, hosts and backups; admin: manages the cluster",
});
const project = about(projectName.optional(), "the role holds inside this project only");
const newPassword = z
  .string()
  .min(passwordCharactersMin, `is too short: use ${passwordCharactersMin} characters at least`)
  .max(passwordCharactersMax, `is too long: use ${passwordCharactersMax} characters at most`)
  .refine(
    (text) => !isCommonPassword(text.slice(0, passwordCharactersMax)),
    "is too easy to guess: use several unrelated words, or random characters",
  );
/** A password given at sign-in may be any text. Its length is limited to bound hashing time. */
const password = z.string().max(passwordCharactersMax);

const sessionRoutes = {
  "GET /v1/session": route({
    summary: "Show who you are, and your role",
    role: "viewer",
    forProjects: true,
    input: z.object({}),
    reply: session,
    act: async (admin) => {
      const { session, role, project } = admin.requester.caller!;
      const isOpen = session !== null && isPasswordless(admin, session.user);
      return { user: session?.user, role, project, ...(isOpen && { passwordless: true as const }) };
    },
  }),
  "POST /v1/session": route({
    summary: "Sign in; later calls send back the reply's cookie and its header endisk-session-key",
    role: null,
    input: z.object({ name: z.string().max(64), password }),
    reply: session,
    act: async (admin, { name, password }) => {
      const salt = own(admin.accounts.users, name)?.password.salt ?? "";
      await checkPassword(admin, name, password);
      return beginSession(admin, name, (hash, nowMs) => ({
        type: "addSession",
        hash,
        user: name,
        salt,
        from: admin.requester.from,
        nowMs,
      }));
    },
  }),
  "POST /v1/session/first": route({
    summary: "Choose a name and a password with the code of a login link, and sign in",
    role: null,
    input: z.object({
      code: z.string().max(100),
      name: userName,
      password: about(newPassword.nullable(), "null: none, so that only a link signs the user in"),
    }),
    reply: session,
    act: async (admin, { code, name, password }) => {
      const hash = secretHash(code);
      const link = own(admin.accounts.links, hash);
      // Check the login link first, so anonymous callers cannot cause hashing or Raft commands.
      if (link === undefined || hasEnded(link, admin.wallMs())) {
        const message =
          "this link was used already, or has expired; `endisk login` prints a new one";
        throw new Refusal("forbidden", message);
      }
      const hashed = password === null ? noPassword : await hashInTurn(admin, password);
      const user = { user: name, password: hashed };
      return beginSession(admin, name, (session, nowMs) => ({
        type: "useLoginLink",
        hash,
        ...user,
        session,
        from: admin.requester.from,
        nowMs,
      }));
    },
  }),
  "POST /v1/session/password": route({
    summary: "Change your password; your other sessions end",
    role: "viewer",
    forProjects: true,
    input: z.object({
      password: about(password.default(""), "the present one, unless the user has none"),
      newPassword,
    }),
    reply: z.object({}),
    act: async (admin, input) => {
      const { user, hash } = sessionOf(admin, "only a user who has signed in has a password");
      if (!isPasswordless(admin, user)) await checkPassword(admin, user, input.password);
      const password = await hashInTurn(admin, input.newPassword);
      return admin.change({ type: "setPassword", user, password, session: hash });
    },
  }),
  "POST /v1/session/end": route({
    summary: "Sign out, at every brick",
    role: "viewer",
    forProjects: true,
    input: z.object({}),
    reply: z.object({}),
    act: (admin) => {
      const { hash } = sessionOf(admin, "you have not signed in");
      admin.requester.cookie.clear();
      return admin.change({ type: "endSession", hash });
    },
  }),
};

const userRoutes = {
  "GET /v1/users": route({
    summary: "List the users of the dashboard and of this API",
    role: "viewer",
    commands: ["user list"],
    input: z.object(pageInput),
    reply: listOf(user),
    act: async ({ accounts }, input) => {
      const users = Object.entries(accounts.users).map(([name, record]) => {
        const { role, project, madeMs, invitedBy } = record;
        const invited = invitedBy && { invitedBy: accountText(invitedBy) };
        return { name, role, project, createdAt: timeOf(madeMs), ...invited };
      });
      return pageOf(users, ({ name }) => name, input);
    },
  }),
  "POST /v1/users/{name}/set": route({
    summary: "Change a user's role; the tokens and links of a former admin end",
    role: "admin",
    commands: ["user set"],
    input: z.object({ name: userName, role }),
    reply: revocation,
    act: (admin, { name, role }) => {
      const maker = admin.requester.caller!.account ?? undefined;
      return revoke(admin, { type: "setUserRole", user: name, role, maker });
    },
  }),
  "POST /v1/users/{name}/remove": route({
    summary: "Remove a user, whose sessions, tokens and links end",
    role: "admin",
    commands: ["user remove"],
    input: z.object({ name: userName }),
    reply: revocation,
    act: (admin, { name }) => revoke(admin, { type: "removeUser", user: name }),
  }),
  "POST /v1/login-links": route({
    summary: "Make a link with which a new user, or one named user, can choose a password",
    role: "admin",
    commands: ["login"],
    input: z.object({
      role: role.default("admin"),
      project,
      minutes: z.int().min(1).max(linkMinutesMax).default(linkMinutesDefault),
      user: userName
        .optional()
        .meta({ description: "an existing user, who keeps the present role; absent: a new user" }),
    }),
    excludes: { role: "user", project: "user" },
    reply: z.object({
      links: z
        .array(z.string())
        .meta({ description: "one for each brick, or for --public-url; shown only here" }),
      minutes: z.int().meta({ description: "until they expire" }),
      fingerprint: z.string().optional().meta({
        description: "the fingerprint of a self-signed certificate, to compare with the browser's",
      }),
    }),
    act: async (admin, { role, project, user, minutes: asked }) => {
      const code = makeSecretText(admin.deps.random);
      const nowMs = admin.wallMs();
      const link = { role, project, user, ...admin.madeByCaller(nowMs + asked * 60_000) };
      const minutes = Math.floor(Math.round(link.expiresMs - nowMs) / 60_000);
      const { publicUrl } = admin.deps;
      const needsTls = publicUrl === undefined && brickHosts(await admin.fresh()).length > 0;
      const isFirst = needsTls && !currentCertificate(admin);
      await admin.submitAll([
        { type: "addLoginLink", hash: secretHash(code), ...link, nowMs },
        ...(isFirst ? [certificateCommand(admin, await selfSigned(admin, []))] : []),
      ]);
      await admin.node.control.refresh();
      const links = Object.values(admin.state.bricks)
        .filter(isReachable)
        .map(({ apiAddress }) => {
          const scheme = isLoopback(parseAddress(apiAddress).host) ? "http" : "https";
          return `${scheme}://${apiAddress}/login#${code}`;
        });
      if (publicUrl !== undefined) return { links: [`${publicUrl}login#${code}`], minutes };
      const shown = needsTls ? currentCertificate(admin) : null;
      return { links, minutes, fingerprint: shown?.selfSigned ? shown.fingerprint : undefined };
    },
  }),
};

const apiTokenRoutes = {
  "GET /v1/api-tokens": route({
    summary: "List the tokens with which programs use this API",
    role: "viewer",
    commands: ["api-token list"],
    input: z.object(pageInput),
    reply: listOf(apiToken),
    act: async ({ accounts }, input) => {
      const tokens = Object.values(accounts.tokens).map((token) => {
        const times = { createdAt: timeOf(token.madeMs), validUntil: knownTime(token.expiresMs) };
        const { name, role, project } = token;
        return { name, role, project, madeBy: makerText(token), ...times };
      });
      return pageOf(tokens, ({ name }) => name, input);
    },
  }),
  "POST /v1/api-tokens": route({
    summary: "Make a token for a program",
    role: "admin",
    commands: ["api-token add", "proxmox add", "proxmox token"],
    input: z.object({
      name: apiTokenName,
      role: role.default("viewer"),
      project,
      days: z
        .int()
        .min(1, "must be at least 1")
        .max(apiTokenDaysMax, `must be at most ${apiTokenDaysMax}`)
        .optional()
        .meta({ description: "until it expires; absent: it never does" }),
      replace: z
        .boolean()
        .default(false)
        .meta({ description: "revoke the token of this name, if there is one" }),
    }),
    reply: apiToken.extend({
      token: z.string().meta({ description: "it is shown only here" }),
    }),
    act: async (admin, { name, role, project, days, replace }) => {
      const token = makeSecretText(admin.deps.random);
      const nowMs = admin.wallMs();
      const made = admin.madeByCaller(days === undefined ? 0 : nowMs + days * dayMs);
      const hash = secretHash(token);
      const isTaken = replace && tokenNamed((await admin.fresh()).accounts, name) !== undefined;
      await admin.submitAll([
        ...(isTaken ? [{ type: "removeApiToken", name } as const] : []),
        { type: "addApiToken", hash, name, role, project, ...made, nowMs },
      ]);
      const times = { createdAt: timeOf(nowMs), validUntil: knownTime(made.expiresMs) };
      return { name, role, project, madeBy: makerText(made), ...times, token };
    },
  }),
  "POST /v1/api-tokens/{name}/bind": route({
    summary: "Bind a token to one installation of a program, so that a second one can stand back",
    role: "operator",
    forProjects: true,
    input: z.object({
      name: apiTokenName,
      client: about(
        tokenClientId,
        "names the installation; this route refuses any other from now on",
      ),
    }),
    reply: z.object({}),
    act: (admin, { name, client }) => {
      const { role, account } = admin.requester.caller!;
      if (role !== "admin" && !(account?.kind === "token" && account.name === name)) {
        throw new Refusal("forbidden", "only the token itself or an admin may bind it");
      }
      return admin.change({ type: "bindApiToken", name, client });
    },
  }),
  "POST /v1/api-tokens/{name}/remove": route({
    summary: "Revoke a token at once, with the tokens and links that it made",
    role: "admin",
    commands: ["api-token remove"],
    input: z.object({ name: apiTokenName }),
    reply: revocation,
    act: (admin, { name }) => revoke(admin, { type: "removeApiToken", name }),
  }),
};

export const accountRoutes = { ...sessionRoutes, ...userRoutes, ...apiTokenRoutes };

function isPasswordless({ accounts }: Admin, user: string): boolean {
  return own(accounts.users, user)?.password.hash === noPassword.hash;
}

function sessionOf({ requester }: Admin, refusal: string) {
  const { session } = requester.caller!;
  if (session === null) throw new Refusal("conflict", refusal);
  return session;
}

/** Starts a sign-in session. `commandOf` builds the Raft command that stores the session's hash. */
async function beginSession(
  admin: Admin,
  user: string,
  commandOf: (sessionHash: string, nowMs: number) => Command,
) {
  const { cookie, from } = admin.requester;
  const secret = makeSecretText(admin.deps.random);
  await admin.change(commandOf(secretHash(secret), admin.wallMs()), `${user} from ${from}`);
  cookie.set(secret);
  const { role = "viewer", project } = own(admin.accounts.users, user) ?? {};
  return { user, role, project };
}

function hashInTurn(admin: Admin, password: string) {
  const { attempts, random } = admin.deps;
  return attempts.inTurn(admin.requester.from, admin.wallMs(), () =>
    hashPassword(password, random),
  );
}

/** Refuses a wrong password, and any attempt made during the backoff after failed ones. */
async function checkPassword(admin: Admin, name: string, given: string): Promise<void> {
  const { attempts } = admin.deps;
  const { from } = admin.requester;
  const waitMs = attempts.waitMs(name, from, admin.wallMs());
  if (waitMs > 0) {
    const seconds = Math.ceil(waitMs / 1000);
    throw new Refusal("too_many", `too many wrong passwords: try again in ${seconds} s`);
  }
  attempts.begin(name, from, admin.wallMs());
  const record = own(admin.accounts.users, name);
  const check = async () =>
    record ? isPassword(given, record.password) : isNobodysPassword(given);
  if (await attempts.inTurn(from, admin.wallMs(), check)) {
    return attempts.succeeded(name, from);
  }
  if (attempts.waitMs(name, from, admin.wallMs()) > 0) {
    // An unknown name may be any text, such as a password that was typed in the wrong field.
    const user = record ? `user ${name}` : "an unknown user";
    admin.node.platform.log(`api: ${from} tries passwords for ${user}, and is slowed down`, "warn");
  }
  throw new Refusal("sign_in", "wrong user or password");
}
