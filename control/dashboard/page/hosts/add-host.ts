import { useState } from "preact/hooks";
import { useList } from "../cluster/list.ts";
import type { NewHost } from "../frame/page-context.ts";
import { ProjectChoice } from "../frame/project-choice.ts";
import { Confirm, Dialog } from "../parts/dialog.ts";
import { html } from "../parts/html.ts";
import { addedHost, emptyHost, HostFields, hostAddition } from "./new-host.ts";
import { secretShown } from "./secret-shown.ts";

export function AddHost({ onClose }: { onClose: () => void }) {
  const [input, setInput] = useState(emptyHost);
  const [added, setAdded] = useState<NewHost | null>(null);
  const [project, setProject] = useState<string>();
  const projects = useList("GET /v1/projects", {}, "");
  const act = hostAddition({ ...input, project }, false);
  const onDone = ({ secret }: { secret: string }) => setAdded(addedHost(input, secret));
  if (added !== null) {
    return html`<${Dialog} title=${`${added.user} is added`} onClose=${onClose}>${secretShown(added, onClose)}<//>`;
  }
  return html`<${Confirm} title="Add a host" verb="Add host" isDanger=${false}
    act=${act} onDone=${onDone} onClose=${onClose}>
    <${HostFields} input=${input} nameField="name" onInput=${setInput} />
    <${ProjectChoice} projects=${projects} chosen=${project} choose=${setProject} />
  <//>`;
}
