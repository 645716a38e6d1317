import type { ClusterState } from "../../brick/cluster/cluster-state.ts";
import { exactSizeText } from "../../brick/metrics/size-text.ts";
import type { Command } from "./commands.ts";
import type { EventKind } from "./event-kinds.ts";
import type { EventDraft } from "./events.ts";

/** Events about paired sites. New addresses make none, or another site could flood the log. */
export function siteEvents(
  before: ClusterState,
  after: ClusterState,
  command: Command,
): EventDraft[] {
  const event = (kind: EventKind, subject: string, text: string): EventDraft[] => [
    { severity: "info", kind, subject, text },
  ];
  switch (command.type) {
    case "addSiteToken":
      return event("site_token_made", "cluster", "a token was created for pairing with one site");
    case "addSite": {
      const subject = `site ${command.name}`;
      return event("site_paired", subject, `${subject} at ${command.addresses[0]} was added`);
    }
    case "removeSite": {
      const subject = `site ${before.sites[command.id]!.name}`;
      return event("site_removed", subject, `${subject} was removed`);
    }
    case "changeSite": {
      const [old, site] = [before.sites[command.id]!, after.sites[command.id]!];
      const quota =
        site.quotaBytes === 0 ? "no quota" : `a quota of ${exactSizeText(site.quotaBytes)}`;
      const changes = [
        site.name !== old.name && `is named ${site.name}`,
        site.quotaBytes !== old.quotaBytes && `has ${quota}`,
        site.mayTakeOver !== old.mayTakeOver && `may ${site.mayTakeOver ? "" : "not "}take over`,
      ].filter(Boolean);
      if (changes.length === 0) return [];
      return event(
        "site_changed",
        `site ${site.name}`,
        `site ${old.name} ${changes.join(" and ")} now`,
      );
    }
    default:
      return [];
  }
}
