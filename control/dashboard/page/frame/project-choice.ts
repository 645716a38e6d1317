import { useId } from "preact/hooks";
import type { AdminReply } from "../../../api/api.ts";
import type { Project } from "../../../api/resources/project-resources.ts";
import { html, typed } from "../parts/html.ts";
import { usePage } from "./page-context.ts";

interface ProjectChoiceProps {
  readonly projects: AdminReply<Project[]> | null;
  readonly chosen: string | undefined;
  readonly choose: (project: string | undefined) => void;
}

/** A field for the project of something. It is left out where there is no choice. */
export function ProjectChoice({ projects, chosen, choose }: ProjectChoiceProps) {
  const { session } = usePage();
  const id = useId();
  if (!projects?.ok || projects.value.length === 0 || session.project !== undefined) return null;
  return html`<div><label for=${id}>Project</label>
    <select id=${id} name="project" class="field" onChange=${(event: Event) => choose(typed(event) || undefined)}>
      <option value="">None</option>
      ${projects.value.map(({ name }) => html`<option selected=${name === chosen}>${name}</option>`)}
    </select></div>`;
}
