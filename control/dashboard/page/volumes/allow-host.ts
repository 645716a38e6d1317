import { useState } from "preact/hooks";
import { change } from "../cluster/api.ts";
import { useList } from "../cluster/list.ts";
import { usePage } from "../frame/page-context.ts";
import { volumePath } from "../frame/places.ts";
import { hasOnlyGrants, hostTitle, sortedHosts } from "../hosts/host-name.ts";
import { addedHost, emptyHost, HostFields, hostFields } from "../hosts/new-host.ts";
import { Confirm } from "../parts/dialog.ts";
import { html, typed } from "../parts/html.ts";

/** Allows an existing or a new host to use a volume. */
export function AllowHost({ volume, onClose }: { volume: string; onClose: () => void }) {
  const { go, say, live } = usePage();
  const hosts = useList("GET /v1/hosts", {}, volume);
  const [chosen, choose] = useState("");
  const [input, setInput] = useState(emptyHost);
  const [terms, setTerms] = useState({ exclusive: false, readOnly: false });
  const [trusted, trust] = useState<string>();
  if (hosts === null) return null;
  const known = hosts.ok
    ? hosts.value.filter(
        (host) => !hasOnlyGrants(host) && !host.volumes.some(({ name }) => name === volume),
      )
    : [];
  const isNew = chosen === "";
  const owner = known.find(({ name }) => name === chosen)?.project;
  const isForeign = owner !== undefined && owner !== live.volumes[volume]?.project;
  const hostProject = trusted === owner ? owner : undefined;
  const { name: to, chap } = isNew ? hostFields(input) : { name: chosen, chap: undefined };
  const act = change("POST /v1/volumes/{name}/allow", {
    name: volume,
    to,
    chap,
    hostProject,
    ...terms,
  });
  const onDone = ({ secret }: { secret?: string }) => {
    const made = isNew ? addedHost(input, secret!) : null;
    const title = made?.user ?? hostTitle(known.find((host) => host.name === to)!, known);
    say(`${title} may use ${volume}`);
    if (made === null) onClose();
    else go(`${volumePath(volume)}/attach`, { newHost: made });
  };
  const term = (field: keyof typeof terms, text: string) => html`<label class="check">
    <input type="checkbox" checked=${terms[field]}
      onChange=${() => setTerms({ ...terms, [field]: !terms[field] })} /><span>${text}</span></label>`;
  return html`<${Confirm} title=${`Allow a host to use ${volume}`} verb="Allow" isDanger=${false}
    act=${act} onDone=${onDone} onClose=${onClose}>
    ${
      known.length > 0 &&
      html`<div><label for="allow-host">Host</label>
        <select id="allow-host" class="field"
          onChange=${(event: Event) => choose(typed(event))}>
          <option value="">A new host</option>
          ${sortedHosts(known).map((host) => html`<option value=${host.name}>${hostTitle(host, known)}</option>`)}
        </select></div>`
    }
    ${isNew && html`<${HostFields} input=${input} nameField="to" onInput=${setInput} />`}
    ${term("exclusive", "Exclusive: no other host may use the volume")}
    ${term("readOnly", "Read-only")}
    ${
      isForeign &&
      html`<label class="check"><input type="checkbox" name="hostProject" required
        data-label="This host is of a project" checked=${trusted === owner}
        onChange=${() => trust(trusted === owner ? undefined : owner)} />
        <span>This host is of project ${owner}: give that project the volume's data</span></label>`
    }
  <//>`;
}
