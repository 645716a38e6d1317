import { useId, useState } from "preact/hooks";
import type { Project } from "../../../api/resources/project-resources.ts";
import { api } from "../cluster/api.ts";
import { Confirm } from "../parts/dialog.ts";
import { html, typed } from "../parts/html.ts";
import { bytesOf, sizeText } from "../text/size.ts";

const inGiB = { unit: bytesOf("GiB"), label: ", in GiB", text: sizeText };
const counted = { unit: 1, label: "", text: String };

/** Each row is a column of the list, and a field of the form. */
export const quotas = [
  { head: "Provisioned", used: "provisionedBytes", most: "provisionedBytesMax", ...inGiB },
  { head: "Volumes", used: "volumes", most: "volumesMax", ...counted },
  { head: "Snapshots", used: "snapshots", most: "snapshotsMax", ...counted },
] as const;

/** Creates a project, or changes the settings whose fields were edited. */
export function ProjectForm({ project, onClose }: { project?: Project; onClose: () => void }) {
  const [name, setName] = useState(project?.name ?? "");
  const [edited, setEdited] = useState<Record<string, number | null>>({});
  const id = useId();
  const act = () =>
    api(project ? "POST /v1/projects/{name}/set" : "POST /v1/projects", { name, ...edited });
  const fields = quotas.map(({ head, most, unit, label }) => {
    const onInput = (event: Event) =>
      setEdited({
        ...edited,
        [most]: typed(event) === "" ? null : Math.round(+typed(event) * unit),
      });
    return html`<div><label for=${id + most}>${head}${label}</label>
      <input id=${id + most} class="field" type="number" min="0" step="any" placeholder="No quota"
        defaultValue=${project?.[most] === undefined ? "" : project[most] / unit} onInput=${onInput} /></div>`;
  });
  return html`<${Confirm} title=${project ? `Quotas of ${name}` : "Create a project"} isDanger=${false}
    verb=${project ? "Save" : "Create"} act=${act} onDone=${onClose} onClose=${onClose}>
    ${
      !project &&
      html`<div><label for=${id}>Name</label>
        <input id=${id} class="field" autocomplete="off" spellcheck=${false} required value=${name}
          onInput=${(event: Event) => setName(typed(event))} /></div>`
    }
    ${fields}
  <//>`;
}
