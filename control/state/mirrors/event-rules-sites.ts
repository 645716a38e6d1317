import type { ClusterState } from "../../../brick/cluster/cluster-state.ts";
import { exactSizeText } from "../../../brick/metrics/size-text.ts";
import type { Command } from "../commands.ts";
import { listText } from "../counted-text.ts";
import type { EventKind } from "../event-kinds.ts";
import type { EventDraft } from "../events.ts";
import { volumesText } from "../snapshots/event-rules-snapshots.ts";

/** Events about paired sites. New addresses make none, or another site could flood the log. */
export function siteEvents(before: ClusterState, after: ClusterState, command: Command) {
  if (command.type === "addSiteToken") {
    const text = "a token was created for pairing with one site";
    return [{ severity: "info", kind: "site_token_made", subject: "cluster", text } as const];
  }
  if (before.sites === after.sites) return [];
  return Object.values({ ...before.sites, ...after.sites }).flatMap((site): EventDraft[] => {
    const old = before.sites[site.id];
    const subject = `site ${site.name}`;
    const event = (kind: EventKind, text: string): EventDraft[] => [
      { severity: "info", kind, subject, text: `site ${(old ?? site).name} ${text}` },
    ];
    if (old === undefined) return event("site_paired", `at ${site.addresses[0]} was added`);
    if (!(site.id in after.sites)) return event("site_removed", "was removed");
    if (site.expelled !== old.expelled) {
      const text = `the quorum of site ${site.name} was forced: its lost bricks are refused, and its mirrors compare all data`;
      return [{ severity: "warning", kind: "site_changed", subject, text }];
    }
    const quota = site.quotaBytes ? `a quota of ${exactSizeText(site.quotaBytes)}` : "no quota";
    const changes = [
      site.name !== old.name && `is named ${site.name}`,
      site.quotaBytes !== old.quotaBytes && `has ${quota}`,
      site.mayTakeOver !== old.mayTakeOver && `may ${site.mayTakeOver ? "" : "not "}take over`,
      site.projects !== old.projects &&
        `may put volumes into ${site.projects?.length ? `project ${listText(site.projects)}` : "no project"}`,
      command.type === "offerVolumes" &&
        site.id === command.site &&
        `may ${command.withdraw ? "not " : ""}adopt ${volumesText(after, command.uuids)}`,
    ].filter(Boolean);
    return changes.length === 0 ? [] : event("site_changed", `${changes.join(" and ")} now`);
  });
}
