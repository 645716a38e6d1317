import { z } from "zod";
import { type ClusterState, volumeByUuid } from "../../../brick/cluster/cluster-state.ts";
import {
  accountText,
  hasEnded,
  isSessionLive,
  type Made,
  own,
  sessionEndMs,
} from "../../../brick/cluster/records/accounts.ts";
import { credentialId } from "../../state/accounts/account-schema.ts";
import { apply } from "../../state/cluster-machine.ts";
import type { Command } from "../../state/commands.ts";
import { credentialIdOf, revokedBetween } from "../../state/hosts/credential-commands.ts";
import type { Admin } from "../admin/admin.ts";
import { pageInput, pageOf } from "../admin/lists.ts";
import { Refusal } from "../admin/refusal.ts";
import { route } from "../admin/route.ts";
import { type Credential, credential, revocation } from "../resources/cluster-resources.ts";
import { knownTime, listOf, timeOf } from "../resources/fields.ts";

/** One list of everything that lets its holder in without a password, and one way to revoke it. */
export const credentialRoutes = {
  "GET /v1/credentials": route({
    summary: "List the API tokens, login links, join tokens and sessions that are valid",
    role: "admin",
    commands: ["credential list"],
    input: z.object(pageInput),
    reply: listOf(credential),
    act: async (admin, input) => {
      await admin.fresh();
      return pageOf(credentialsOf(admin), ({ kind, name, id }) => `${kind} ${name} ${id}`, input);
    },
  }),
  "POST /v1/credentials/{id}/revoke": route({
    summary: "Revoke an API token, a login link, a join token or a session at once",
    role: "admin",
    commands: ["credential revoke"],
    input: z.object({ id: credentialId }),
    reply: revocation,
    act: (admin, { id }) => revoke(admin, { type: "revokeCredential", id }),
  }),
};

/** Commits a command that takes access back, and names the credentials that ended. */
export async function revoke(admin: Admin, command: Command): Promise<{ revoked: string[] }> {
  const before = await admin.fresh();
  // A holder of the cluster secret is an admin too, and must be able to shut out any user.
  const isByAccount = admin.requester.caller?.account !== null;
  const [last, ...others] = adminUsers(before);
  if (
    isByAccount &&
    last &&
    others.length === 0 &&
    adminUsers(apply(before, command).state).length === 0
  ) {
    throw new Refusal(
      "conflict",
      `user ${last} is the last admin; make another user an admin first`,
    );
  }
  await admin.change(command);
  return { revoked: revokedBetween(before, admin.state) };
}

function adminUsers({ accounts: { users } }: ClusterState): string[] {
  return Object.keys(users).filter((name) => users[name]!.role === "admin");
}

export function makerText({ maker }: Made): string | undefined {
  return maker && accountText(maker);
}

function credentialsOf(admin: Admin): Credential[] {
  const { accounts, joinTokens, siteTokens, clusterTimeMs, wallTimeMs } = admin.state;
  const nowMs = admin.wallMs();
  const wallMsAt = (timeMs: number) => (wallTimeMs || nowMs) + timeMs - clusterTimeMs;
  const userOf = (user = "") => own(accounts.users, user);
  const view = (key: string, made: Made, expiresMs: number) => {
    return { id: credentialIdOf(key), madeBy: makerText(made), validUntil: knownTime(expiresMs) };
  };
  const tokens = Object.entries(accounts.tokens)
    .filter(([, token]) => !hasEnded(token, nowMs))
    .map(([key, token]): Credential => {
      const { name, role, project, expiresMs } = token;
      return { ...view(key, token, expiresMs), kind: "API token", name, role, project };
    });
  const links = Object.entries(accounts.links)
    .filter(([, link]) => !hasEnded(link, nowMs))
    .map(([key, link]): Credential => {
      const { role, project } = userOf(link.user) ?? link;
      return {
        ...view(key, link, link.expiresMs),
        kind: "login link",
        name: link.user,
        role,
        project,
      };
    });
  // A join token leads to the cluster secret, so it is worth as much as the role admin.
  const joins = Object.entries(joinTokens).map(([key, token]): Credential => {
    return { ...view(key, token, wallMsAt(token.expiresMs)), kind: "join token", role: "admin" };
  });
  // A paired site can create volumes for its mirrors, as an operator can.
  const sites = Object.entries(siteTokens).map(([key, token]): Credential => {
    const shown = view(key, token, wallMsAt(token.expiresMs));
    return { ...shown, kind: "site token", name: token.name, role: "operator" };
  });
  const attaches = Object.entries(admin.state.attachTokens).map(([key, token]): Credential => {
    const shown = { name: volumeByUuid(admin.state, token.uuid)?.name, project: token.project };
    return { ...view(key, token, wallMsAt(token.expiresMs)), kind: "attach token", ...shown };
  });
  const sessions = Object.entries(accounts.sessions)
    .filter(([, session]) => isSessionLive(session, nowMs))
    .map(([key, session]): Credential => {
      const { user: name, from } = session;
      const { role, project } = userOf(name)!;
      const shown = { name, role, project, from, validUntil: timeOf(sessionEndMs(session)) };
      return { id: credentialIdOf(key), kind: "session", madeBy: `user ${name}`, ...shown };
    });
  return [...tokens, ...links, ...joins, ...sites, ...attaches, ...sessions];
}
