import { useState } from "preact/hooks";
import type { AdminReply } from "../../../api/api.ts";
import type { ApiToken } from "../../../api/resources/cluster-resources.ts";
import { change } from "../cluster/api.ts";
import { usePage } from "../frame/page-context.ts";
import { Confirm } from "../parts/dialog.ts";
import { whenLoaded } from "../parts/empty.ts";
import { html } from "../parts/html.ts";
import { icon } from "../parts/icon.ts";
import { Menu } from "../parts/menu.ts";
import { dayText } from "../text/date-time.ts";
import { AddApiToken } from "./add-api-token.ts";
import { roleText } from "./role-choice.ts";

interface ApiTokensProps {
  readonly tokens: AdminReply<ApiToken[]>;
  readonly onChange: () => void;
}

export function ApiTokens({ tokens, onChange }: ApiTokensProps) {
  const { now, isAdmin, say } = usePage();
  const [isAdding, setAdding] = useState(false);
  const [removed, remove] = useState<string | null>(null);
  const onAdded = () => {
    setAdding(false);
    onChange();
  };
  const onRemoved = () => {
    say(`${removed} is removed`);
    remove(null);
    onChange();
  };
  const row = ({ name, role, project, validUntil }: ApiToken) => {
    const items = [{ text: "Remove", isDanger: true, act: () => remove(name) }];
    const end = validUntil === undefined ? "Never" : dayText(new Date(validUntil), now);
    return html`<tr key=${name}><th scope="row">${name}</th>
      <td data-head="Role">${roleText(role, project)}</td><td data-head="Expires">${end}</td>
      <td>${isAdmin && html`<${Menu} isSmall label=${`More for ${name}`} items=${items} />`}</td></tr>`;
  };
  return html`<section class="panel">
    <header><h2>API tokens</h2>
      ${isAdmin && html`<button class="button small" onClick=${() => setAdding(true)}>${icon("plus")}Add token</button>`}
    </header>
    ${whenLoaded(tokens, (list) =>
      list.length === 0
        ? html`<p class="soft pad">With a token, a program can do over HTTP what you do here.</p>`
        : html`<table class="table access cards">
            <thead><tr><th scope="col">Name</th><th scope="col">Role</th><th scope="col">Expires</th><td></td></tr></thead>
            <tbody>${list.map(row)}</tbody></table>`,
    )}
    ${isAdding && html`<${AddApiToken} onClose=${onAdded} />`}
    ${
      removed !== null &&
      html`<${Confirm} title=${`Remove ${removed}?`} verb="Remove" onDone=${onRemoved}
        act=${change("POST /v1/api-tokens/{name}/remove", { name: removed })} onClose=${() => remove(null)}>
        <p>Programs that use this token are refused at once. The tokens and links made with it end, too.</p><//>`
    }
  </section>`;
}
