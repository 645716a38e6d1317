import { useState } from "preact/hooks";
import { useList } from "../cluster/list.ts";
import type { NewHost } from "../frame/page-context.ts";
import { ProjectChoice } from "../frame/project-choice.ts";
import { Dialog, useChange } from "../parts/dialog.ts";
import { html } from "../parts/html.ts";
import { refusalNotice } from "../parts/notice.ts";
import { addHost, emptyHost, HostFields } from "./new-host.ts";
import { secretShown } from "./secret-shown.ts";

export function AddHost({ onClose }: { onClose: () => void }) {
  const [input, setInput] = useState(emptyHost);
  const [added, setAdded] = useState<NewHost | null>(null);
  const [project, setProject] = useState<string>();
  const projects = useList("GET /v1/projects", {}, "");
  const { isBusy, refusal, carryOut } = useChange();
  const onSubmit = async (event: SubmitEvent) => {
    event.preventDefault();
    setAdded(await carryOut(addHost({ ...input, project }, false)));
  };
  if (added !== null) {
    return html`<${Dialog} title=${`${added.user} is added`} onClose=${onClose}>${secretShown(added, onClose)}<//>`;
  }
  return html`<${Dialog} title="Add a host" onClose=${onClose}>
    <form class="stack" onSubmit=${onSubmit}>
      <${HostFields} input=${input} onInput=${setInput} />
      <${ProjectChoice} projects=${projects} chosen=${project} choose=${setProject} />
      ${refusalNotice(refusal)}
      <div class="actions">
        <button type="button" class="button" onClick=${onClose}>Cancel</button>
        <button class="button main" disabled=${isBusy}>Add host</button>
      </div>
    </form>
  <//>`;
}
