import type { ClusterState } from "../../../brick/cluster/cluster-state.ts";
import { own } from "../../../brick/cluster/records/accounts.ts";
import { reachedPercent } from "../../../brick/cluster/records/projects.ts";
import type { Command } from "../commands.ts";
import type { EventKind } from "../event-kinds.ts";
import type { EventDraft } from "../events.ts";
import { quotaEffects, quotaText } from "./project-quotas.ts";

/** Tells of each project that has crossed a threshold of its quota, up or down. */
export function quotaEvents(before: ClusterState, after: ClusterState): EventDraft[] {
  if (before.projects === after.projects) return [];
  return Object.values(after.projects).flatMap((project): EventDraft[] => {
    const { name } = project;
    const [old, percent] = [reachedPercent(own(before.projects, name)), reachedPercent(project)];
    if (old === percent) return [];
    const text = `${quotaText(project)}: ${quotaEffects[percent]}`;
    const severity = percent > old ? "warning" : "info";
    return [{ severity, kind: "quota_threshold", subject: `project ${name}`, text, project: name }];
  });
}

/** Events about projects, and about what moves between them. */
export function projectEvents(command: Command): EventDraft[] {
  const event = (
    kind: EventKind,
    subject: string,
    text: string,
    project?: string,
  ): EventDraft[] => [{ severity: "info", kind, subject, text: `${subject} ${text}`, project }];
  switch (command.type) {
    case "createProject":
      return event("project_created", `project ${command.name}`, "created", command.name);
    case "changeProject":
      return event("project_changed", `project ${command.name}`, "has new settings", command.name);
    case "deleteProject":
      return event("project_deleted", `project ${command.name}`, "deleted");
    case "moveVolume":
    case "moveHost": {
      const { type, name, project } = command;
      const subject = `${type === "moveHost" ? "host" : "volume"} ${name}`;
      const owner = project === undefined ? "no project" : `project ${project}`;
      return event("owner_changed", subject, `belongs to ${owner} now`, project);
    }
    default:
      return [];
  }
}
