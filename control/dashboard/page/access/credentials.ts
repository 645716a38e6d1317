import { useState } from "preact/hooks";
import type { Credential } from "../../../api/resources/cluster-resources.ts";
import { change } from "../cluster/api.ts";
import { useList } from "../cluster/list.ts";
import { usePage } from "../frame/page-context.ts";
import { Confirm } from "../parts/dialog.ts";
import { whenLoaded } from "../parts/empty.ts";
import { html } from "../parts/html.ts";
import { Menu } from "../parts/menu.ts";
import { exactText } from "../text/date-time.ts";
import { capital } from "../text/words.ts";

const titleOf = ({ kind, name }: Credential) => (name === undefined ? kind : `${kind} of ${name}`);

/** Lists the sessions, login links and join tokens. API tokens have a panel of their own. */
export function Credentials({ version, onChange }: { version: string; onChange: () => void }) {
  const { now, say } = usePage();
  const credentials = useList("GET /v1/credentials", {}, version);
  const [revoked, revoke] = useState<Credential | null>(null);
  const onDone = () => {
    say(`The ${revoked!.kind} is revoked`);
    revoke(null);
    onChange();
  };
  const row = (credential: Credential) => {
    const { id, madeBy = "the command line", from, validUntil } = credential;
    const items = [{ text: "Revoke", isDanger: true, act: () => revoke(credential) }];
    return html`<tr key=${id}><th scope="row">${capital(titleOf(credential))}</th>
      <td data-head="From">${from ?? madeBy}</td><td data-head="Expires">${exactText(new Date(validUntil!), now)}</td>
      <td><${Menu} isSmall label=${`More for ${titleOf(credential)}`} items=${items} /></td></tr>`;
  };
  return html`<section class="panel"><header><h2>Sessions, login links and join tokens</h2></header>
    ${whenLoaded(credentials, (all) => {
      const shown = all.filter(({ kind }) => kind !== "API token");
      return shown.length === 0
        ? html`<p class="soft pad">There are none.</p>`
        : html`<table class="table access cards">
            <thead><tr><th scope="col">What</th><th scope="col">From</th><th scope="col">Expires</th><td></td></tr></thead>
            <tbody>${shown.map(row)}</tbody></table>`;
    })}
    ${
      revoked !== null &&
      html`<${Confirm} title=${`Revoke this ${titleOf(revoked)}?`} verb="Revoke" onDone=${onDone}
        act=${change("POST /v1/credentials/{id}/revoke", { id: revoked.id })} onClose=${() => revoke(null)}>
        <p>It stops working at once.</p><//>`
    }
  </section>`;
}
