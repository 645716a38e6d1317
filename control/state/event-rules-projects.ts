import type { Command } from "./commands.ts";
import type { EventKind } from "./event-kinds.ts";
import type { EventDraft } from "./events.ts";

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
