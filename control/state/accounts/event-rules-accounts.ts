import type { ClusterState } from "../../../brick/cluster/cluster-state.ts";
import { own } from "../../../brick/cluster/records/accounts.ts";
import type { Owned } from "../../../brick/cluster/records/projects.ts";
import type { Command } from "../commands.ts";
import type { EventKind } from "../event-kinds.ts";
import type { EventDraft } from "../events.ts";
import { revokedBetween } from "../hosts/credential-commands.ts";

/**
 * Events about users, API tokens and the certificate. No event holds a secret. What a viewer can
 * repeat, such as signing in, makes no event: it would push the others out. The audit log has it.
 */
export function accountEvents(
  before: ClusterState,
  after: ClusterState,
  command: Command,
): EventDraft[] {
  if (command.type === "setCertificate" && before.certificate !== after.certificate) {
    const text = command.replaces
      ? "the TLS certificate now has the present addresses of all bricks"
      : "a new TLS certificate is installed for browsers";
    return [{ severity: "info", kind: "certificate_set", subject: "cluster", text }];
  }
  const tables = ["accounts", "joinTokens", "attachTokens"] as const;
  if (tables.every((table) => before[table] === after[table])) return [];
  const event = eventOf(before, command);
  return [...(event === null ? [] : [event]), ...revocationEvents(before, after, command)];
}

function revocationEvents(before: ClusterState, after: ClusterState, command: Command) {
  const causes = [
    "removeUser",
    "setUserRole",
    "removeApiToken",
    "revokeCredential",
    "switchSecret",
  ];
  if (!causes.includes(command.type)) return [];
  const named = command.type === "removeApiToken" ? `API token ${command.name}` : "";
  const revoked = revokedBetween(before, after).filter((name) => name !== named);
  if (revoked.length === 0) return [];
  const text = `access was revoked: ${revoked.join(", ")}`;
  return [{ severity: "info", kind: "access_revoked", subject: "cluster", text } as const];
}

function eventOf({ accounts }: ClusterState, command: Command): EventDraft | null {
  switch (command.type) {
    case "addLoginLink": {
      const { user } = command;
      const purpose = user === undefined ? withRole(command) : `for user ${user}`;
      const text = `a one-time login link was created, ${purpose}`;
      return { severity: "info", kind: "login_link_made", subject: "cluster", text };
    }
    case "useLoginLink": {
      const { user } = command;
      const link = own(accounts.links, command.hash)!;
      return link.user === undefined
        ? onUser(user, "user_added", `user ${user} was added, ${withRole(link)}`)
        : onUser(user, "password_changed", `user ${user} has a new password`);
    }
    case "setUserRole": {
      const { user, role } = command;
      return onUser(user, "role_changed", `user ${user} now has role ${role}`);
    }
    case "removeUser":
      return onUser(command.user, "user_removed", `user ${command.user} was removed`);
    case "addApiToken": {
      const { name } = command;
      return onToken(name, "api_token_added", `API token ${name} created, ${withRole(command)}`);
    }
    case "removeApiToken":
      return onToken(command.name, "api_token_removed", `API token ${command.name} was removed`);
    default:
      return null;
  }
}

function withRole({ role, project }: Owned & { role: string }): string {
  return `with role ${role}${project === undefined ? "" : ` in project ${project}`}`;
}

function onUser(user: string, kind: EventKind, text: string): EventDraft {
  return { severity: "info", kind, subject: `user ${user}`, text };
}

function onToken(name: string, kind: EventKind, text: string): EventDraft {
  return { severity: "info", kind, subject: `API token ${name}`, text };
}
