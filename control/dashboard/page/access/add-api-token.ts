import { useId, useState } from "preact/hooks";
import { api } from "../cluster/api.ts";
import { useList } from "../cluster/list.ts";
import { ProjectChoice } from "../frame/project-choice.ts";
import { CodeBlock } from "../parts/code-block.ts";
import { Confirm, Dialog } from "../parts/dialog.ts";
import { html, typed } from "../parts/html.ts";
import { notice } from "../parts/notice.ts";
import { type Role, roleChoice } from "./role-choice.ts";

const lifetimes: readonly (readonly [days: string, text: string])[] = [
  ["30", "30 days"],
  ["365", "1 year"],
  ["", "No expiry"],
];

export function AddApiToken({ onClose }: { onClose: () => void }) {
  const [name, setName] = useState("");
  const [role, setRole] = useState<Role>("viewer");
  const [days, setDays] = useState("365");
  const [token, setToken] = useState<string | null>(null);
  const [project, setProject] = useState<string>();
  const projects = useList("GET /v1/projects", {}, "");
  const id = useId();
  const act = () =>
    api("POST /v1/api-tokens", { name, role, project, ...(days !== "" && { days: Number(days) }) });
  if (token !== null) {
    return html`<${Dialog} title=${`Token ${name}`} onClose=${onClose}>
      <div class="stack">
        ${notice("warning", html`<b>This token is shown only now.</b> Keep it where only your program can read it.`)}
        <${CodeBlock} text=${token} label="API token" secret=${token} />
        <div class="actions"><button class="button main" onClick=${onClose}>Done</button></div>
      </div>
    <//>`;
  }
  return html`<${Confirm} title="Add a token" verb="Create token" isDanger=${false}
    act=${act} onDone=${(made: { token: string }) => setToken(made.token)} onClose=${onClose}>
    <div class="two">
      <div><label for=${id}>Name</label>
        <input id=${id} class="field" autocomplete="off" spellcheck=${false} required value=${name}
          placeholder="backup-script" onInput=${(event: Event) => setName(typed(event))} /></div>
      <div><label for=${`${id}-days`}>Valid for</label>
        <select id=${`${id}-days`} class="field" onChange=${(event: Event) => setDays(typed(event))}>
          ${lifetimes.map(([value, text]) => html`<option value=${value} selected=${value === days}>${text}</option>`)}
        </select></div>
    </div>
    ${roleChoice(role, setRole)}
    <${ProjectChoice} projects=${projects} chosen=${project} choose=${setProject} />
  <//>`;
}
