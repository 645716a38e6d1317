import { useState } from "preact/hooks";
import type { Volume } from "../../../api/resources/cluster-resources.ts";
import { change } from "../cluster/api.ts";
import { useList } from "../cluster/list.ts";
import { ProjectChoice } from "../frame/project-choice.ts";
import { Confirm } from "../parts/dialog.ts";
import { html } from "../parts/html.ts";

export function MoveVolume({ volume, onClose }: { volume: Volume; onClose: () => void }) {
  const [project, setProject] = useState(volume.project);
  const projects = useList("GET /v1/projects", {}, "");
  const act = change("POST /v1/volumes/{name}/move", { name: volume.name, project });
  return html`<${Confirm} title=${`Move ${volume.name} to a project`} verb="Move" isDanger=${false}
    act=${act} onDone=${onClose} onClose=${onClose}>
    <${ProjectChoice} projects=${projects} chosen=${project} choose=${setProject} />
    <p class="soft">The project's operators can then read and delete it and its snapshots.</p>
  <//>`;
}
