import { z } from "zod";
import { hasEnded, own, roles } from "../../../brick/cluster/accounts.ts";
import { apiTokenName, userName } from "../../state/account-schema.ts";
import { pageInput, pageOf } from "../admin/lists.ts";
import { type RouteContext, type RouteReply, route } from "../admin/route.ts";
import type { AdminFault, AdminReply } from "../api.ts";
import {
  apiToken,
  type Certificate,
  listOf,
  session,
  user,
} from "../resources/cluster-resources.ts";
import { timeOf } from "../resources/time-text.ts";
import { certificateView, makeCertificate } from "./certificates.ts";
import {
  hashPassword,
  isNobodysPassword,
  isPassword,
  makeSecretText,
  passwordCharactersMax,
  passwordCharactersMin,
  secretHash,
} from "./secrets.ts";

const linkMinutes = 10;
const dayMs = 24 * 3_600_000;
const apiTokenDaysMax = 3650;

const role = z.enum(roles).meta({
  description: "look: see everything but secrets; change: all that the command line can do",
});
const newPassword = z
  .string()
  .min(passwordCharactersMin, `is too short: use ${passwordCharactersMin} characters at least`)
  .max(passwordCharactersMax, `is too long: use ${passwordCharactersMax} characters at most`);
/** A password that is checked may be anything; long ones would only cost time. */
const password = z.string().max(passwordCharactersMax);

const sessionRoutes = [
  route({
    method: "GET",
    path: "/v1/session",
    summary: "Who you are, and what you may do",
    role: "viewer",
    commands: [],
    input: z.object({}),
    reply: session,
    act: async ({ caller }) => ({
      ok: true,
      value: {
        ...(caller!.session !== null && { user: caller!.session.user }),
        role: caller!.role,
      },
    }),
  }),
  route({
    method: "POST",
    path: "/v1/session",
    summary: "Sign in with a password; the reply sets a cookie",
    role: null,
    commands: [],
    input: z.object({ name: z.string().max(64), password }),
    reply: session,
    act: async (context, { name, password: given }) =>
      (await wrongPassword(context, name, given)) ?? beginSession(context, name),
  }),
  route({
    method: "POST",
    path: "/v1/session/first",
    summary: "Choose a name and a password with the code of a login link, and sign in",
    role: null,
    commands: [],
    input: z.object({ code: z.string().max(100), name: userName, password: newPassword }),
    reply: session,
    act: async (context, asked) => {
      const { accounts, random, wallMs, cookie } = context;
      const hash = secretHash(asked.code);
      const link = own(accounts.now().links, hash);
      // Strangers must not make this brick hash passwords, or submit commands.
      if (link === undefined || hasEnded(link, wallMs())) return refusedLink;
      const made = await hashPassword(asked.password, random);
      const secret = makeSecretText(random);
      const used = await accounts.submit(
        {
          type: "useLoginLink",
          hash,
          user: asked.name,
          password: made,
          session: secretHash(secret),
          nowMs: wallMs(),
        },
        `${asked.name} from ${context.from}`,
      );
      if (!used.ok) return used;
      cookie.set(secret);
      return { ok: true, value: { user: asked.name, role: link.role } };
    },
  }),
  route({
    method: "POST",
    path: "/v1/session/password",
    summary: "Change your password; your other sessions end",
    role: "viewer",
    commands: [],
    input: z.object({ password, newPassword }),
    reply: z.object({}),
    act: async (context, asked) => {
      const signedIn = context.caller!.session;
      if (signedIn === null) return conflict("only a user who has signed in has a password");
      const refusal = await wrongPassword(context, signedIn.user, asked.password);
      if (refusal !== null) return refusal;
      const made = await hashPassword(asked.newPassword, context.random);
      return done(context, {
        type: "setPassword",
        user: signedIn.user,
        password: made,
        session: signedIn.hash,
      });
    },
  }),
  route({
    method: "POST",
    path: "/v1/session/end",
    summary: "Sign out, at every brick",
    role: "viewer",
    commands: [],
    input: z.object({}),
    reply: z.object({}),
    act: async (context) => {
      const signedIn = context.caller!.session;
      if (signedIn === null) return conflict("you have not signed in");
      context.cookie.clear();
      return done(context, { type: "endSession", hash: signedIn.hash });
    },
  }),
];

const userRoutes = [
  route({
    method: "GET",
    path: "/v1/users",
    summary: "List the users of the dashboard and of this API",
    role: "viewer",
    commands: ["user list"],
    input: z.object(pageInput),
    reply: listOf(user),
    act: async ({ accounts }, input) => {
      const users = Object.entries(accounts.now().users)
        .map(([name, record]) => ({ name, role: record.role, createdAt: timeOf(record.madeMs) }))
        .sort((one, other) => (one.name < other.name ? -1 : 1));
      return { ok: true, value: pageOf(users, ({ name }) => name, input) };
    },
  }),
  route({
    method: "POST",
    path: "/v1/users/{name}/remove",
    summary: "Remove a user, whose sessions end",
    role: "admin",
    commands: ["user remove"],
    input: z.object({ name: userName }),
    reply: z.object({}),
    act: (context, { name }) => done(context, { type: "removeUser", user: name }),
  }),
  route({
    method: "POST",
    path: "/v1/login-links",
    summary: "Make a link with which one person can choose a name and a password",
    role: "admin",
    commands: ["login"],
    input: z.object({ role: role.default("admin") }),
    reply: z.object({
      links: z
        .array(z.string())
        .meta({ description: "one for each brick that runs; the code is shown only here" }),
      minutes: z.int().meta({ description: "until they end" }),
      fingerprint: z.string().optional().meta({
        description: "of a certificate that browsers warn of: compare it with the one they show",
      }),
    }),
    act: async (context, asked) => {
      const { random, wallMs, watch, accounts } = context;
      const code = makeSecretText(random);
      const nowMs = wallMs();
      const made = await done(context, {
        type: "addLoginLink",
        hash: secretHash(code),
        role: asked.role,
        endsMs: nowMs + linkMinutes * 60_000,
        nowMs,
      });
      if (!made.ok) return made;
      const links = watch.addresses().map((address) => `${address}/login#${code}`);
      const value = { links, minutes: linkMinutes };
      if (watch.hosts().length === 0) return { ok: true, value };
      const known = certificateView(accounts.certificate());
      const shown: AdminReply<Certificate> =
        known === null ? await makeCertificate(context, watch.hosts()) : { ok: true, value: known };
      if (!shown.ok) return shown;
      const { selfSigned, fingerprint } = shown.value;
      return { ok: true, value: { ...value, ...(selfSigned && { fingerprint }) } };
    },
  }),
];

const apiTokenRoutes = [
  route({
    method: "GET",
    path: "/v1/api-tokens",
    summary: "List the tokens with which programs use this API",
    role: "viewer",
    commands: ["api-token list"],
    input: z.object(pageInput),
    reply: listOf(apiToken),
    act: async ({ accounts }, input) => {
      const tokens = Object.values(accounts.now().tokens)
        .map(({ name, role: may, madeMs, endsMs }) => ({
          name,
          role: may,
          createdAt: timeOf(madeMs),
          ...(endsMs !== 0 && { validUntil: timeOf(endsMs) }),
        }))
        .sort((one, other) => (one.name < other.name ? -1 : 1));
      return { ok: true, value: pageOf(tokens, ({ name }) => name, input) };
    },
  }),
  route({
    method: "POST",
    path: "/v1/api-tokens",
    summary: "Make a token for a program",
    role: "admin",
    commands: ["api-token add"],
    input: z.object({
      name: apiTokenName,
      role: role.default("viewer"),
      days: z
        .int()
        .min(1, "must be at least 1")
        .max(apiTokenDaysMax, `must be at most ${apiTokenDaysMax}`)
        .optional()
        .meta({ description: "until it ends; absent: it does not" }),
    }),
    reply: apiToken.extend({
      token: z.string().meta({ description: "it is shown only here" }),
    }),
    act: async (context, { name, role: may, days }) => {
      const token = makeSecretText(context.random);
      const nowMs = context.wallMs();
      const endsMs = days === undefined ? 0 : nowMs + days * dayMs;
      const hash = secretHash(token);
      const made = await done(context, {
        type: "addApiToken",
        hash,
        name,
        role: may,
        endsMs,
        nowMs,
      });
      if (!made.ok) return made;
      const validUntil = endsMs === 0 ? {} : { validUntil: timeOf(endsMs) };
      return {
        ok: true,
        value: { name, role: may, createdAt: timeOf(nowMs), ...validUntil, token },
      };
    },
  }),
  route({
    method: "POST",
    path: "/v1/api-tokens/{name}/remove",
    summary: "Remove a token, which ends its use at once",
    role: "admin",
    commands: ["api-token remove"],
    input: z.object({ name: apiTokenName }),
    reply: z.object({}),
    act: (context, { name }) => done(context, { type: "removeApiToken", name }),
  }),
];

export const accountRoutes = [...sessionRoutes, ...userRoutes, ...apiTokenRoutes];

type AccountCommand = Parameters<RouteContext["accounts"]["submit"]>[0];

async function done(
  { accounts, caller }: RouteContext,
  command: AccountCommand,
): Promise<AdminReply<Record<string, never>>> {
  const reply = await accounts.submit(command, caller!.by);
  return reply.ok ? { ok: true, value: {} } : reply;
}

async function beginSession(context: RouteContext, name: string) {
  const { accounts, random, wallMs, cookie, from } = context;
  const secret = makeSecretText(random);
  const hash = secretHash(secret);
  const command = { type: "addSession", hash, user: name, nowMs: wallMs() } as const;
  const begun = await accounts.submit(command, `${name} from ${from}`);
  if (!begun.ok) return begun;
  cookie.set(secret);
  const { role: may } = accounts.now().users[name]!;
  return { ok: true, value: { user: name, role: may } } as const;
}

/** Refuses a wrong password, and one that comes too soon after others; null: it is right. */
async function wrongPassword(
  { accounts, attempts, from, wallMs, log }: RouteContext,
  name: string,
  given: string,
): Promise<RouteReply<never> | null> {
  const waitMs = attempts.waitMs(name, from, wallMs());
  if (waitMs > 0) {
    const seconds = Math.ceil(waitMs / 1000);
    const message = `too many wrong passwords: try again in ${seconds} s`;
    return { ok: false, fault: { code: "too_many", message } };
  }
  attempts.begin(name, from, wallMs());
  const record = own(accounts.now().users, name);
  const isRight = await (record === undefined
    ? isNobodysPassword(given)
    : isPassword(given, record.password));
  if (!isRight) {
    if (attempts.waitMs(name, from, wallMs()) > 0) {
      log(`api: ${from} tries passwords for user ${JSON.stringify(name)}, and is slowed down`);
    }
    return { ok: false, fault: { code: "sign_in", message: "wrong user or password" } };
  }
  attempts.succeeded(name, from);
  return null;
}

const refusedLink = {
  ok: false,
  fault: {
    code: "forbidden",
    message: "this link was used already, or is too old; `endisk login` prints a new one",
  },
} as const;

function conflict(message: string): { ok: false; fault: AdminFault } {
  return { ok: false, fault: { code: "conflict", message } };
}
