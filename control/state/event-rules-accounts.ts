import { own } from "../../brick/cluster/accounts.ts";
import type { ClusterState } from "../../brick/cluster/cluster-state.ts";
import type { Command } from "./commands.ts";
import type { EventKind } from "./event-kinds.ts";
import type { EventDraft } from "./events.ts";

/** Events about users, API tokens and the certificate. No event holds a secret. */
export function accountEvents(
  before: ClusterState,
  after: ClusterState,
  command: Command,
): EventDraft[] {
  if (command.type === "setCertificate" && before.certificate !== after.certificate) {
    const text = "a new TLS certificate is installed for browsers";
    return [{ severity: "info", kind: "certificate_set", subject: "cluster", text }];
  }
  if (before.accounts === after.accounts) return [];
  const event = eventOf(before, command);
  return event === null ? [] : [event];
}

function eventOf({ accounts }: ClusterState, command: Command): EventDraft | null {
  switch (command.type) {
    case "addLoginLink": {
      const text = `a one-time login link was created, with role ${command.role}`;
      return { severity: "info", kind: "login_link_made", subject: "cluster", text };
    }
    case "useLoginLink": {
      const { user } = command;
      const { role } = own(accounts.links, command.hash)!;
      const isKnown = own(accounts.users, user) !== undefined;
      const text = isKnown ? `user ${user} has a new password` : `user ${user} was added`;
      return onUser(
        user,
        isKnown ? "password_changed" : "user_added",
        `${text}, with role ${role}`,
      );
    }
    case "setPassword":
      return onUser(command.user, "password_changed", `user ${command.user} has a new password`);
    case "removeUser":
      return onUser(command.user, "user_removed", `user ${command.user} was removed`);
    case "addSession":
      return onUser(command.user, "signed_in", `user ${command.user} signed in`);
    case "addApiToken": {
      const { name, role } = command;
      return onToken(name, "api_token_added", `API token ${name} created, with role ${role}`);
    }
    case "removeApiToken":
      return onToken(command.name, "api_token_removed", `API token ${command.name} was removed`);
    default:
      return null;
  }
}

function onUser(user: string, kind: EventKind, text: string): EventDraft {
  return { severity: "info", kind, subject: `user ${user}`, text };
}

function onToken(name: string, kind: EventKind, text: string): EventDraft {
  return { severity: "info", kind, subject: `API token ${name}`, text };
}
