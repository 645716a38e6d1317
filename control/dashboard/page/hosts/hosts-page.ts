import { useState } from "preact/hooks";
import type { Host } from "../../../api/resources/cluster-resources.ts";
import { useList } from "../cluster/list.ts";
import { usePage } from "../frame/page-context.ts";
import { useTitle } from "../frame/title.ts";
import { emptyPanel, whenLoaded } from "../parts/empty.ts";
import { html } from "../parts/html.ts";
import { icon } from "../parts/icon.ts";
import { AddHost } from "./add-host.ts";
import { hostTitle, sortedHosts } from "./host-name.ts";
import { type HostVerb, hostRow } from "./host-row.ts";
import { NewSecret } from "./new-secret.ts";
import { RemoveHost } from "./remove-host.ts";

interface Asked {
  readonly host: Host;
  readonly title: string;
  readonly verb: HostVerb;
}

export function HostsPage() {
  const { live, mayChange } = usePage();
  const [changes, setChanges] = useState(0);
  const [isAdding, setAdding] = useState(false);
  const [asked, ask] = useState<Asked | null>(null);
  useTitle("Hosts");
  const connections = Object.values(live.volumes).flatMap(({ name, connected }) =>
    connected.map(({ host, brick }) => `${name} ${host} ${brick}`),
  );
  const newest = live.overview.events[0]?.sequence;
  const hosts = useList("GET /v1/hosts", {}, `${connections.join()} ${newest} ${changes}`);
  const onClose = () => {
    setAdding(false);
    ask(null);
    setChanges(changes + 1);
  };
  const add = html`<button class="button main" onClick=${() => setAdding(true)}>${icon("plus")}Add host</button>`;
  return html`<div class="page">
    <header class="title">
      <div><h1>Hosts</h1><p>Machines that use your volumes over iSCSI.</p></div>
      ${mayChange && html`<div class="actions">${add}</div>`}
    </header>
    ${
      hosts?.ok && hosts.value.length === 0
        ? emptyPanel("No hosts yet", "Add a host to let it use volumes with its own CHAP secret.")
        : html`<section class="panel">${whenLoaded(hosts, (list) => table(list, mayChange, ask))}</section>`
    }
    ${isAdding && html`<${AddHost} onClose=${onClose} />`}
    ${asked?.verb === "secret" && html`<${NewSecret} host=${asked.host} title=${asked.title} onClose=${onClose} />`}
    ${asked?.verb === "remove" && html`<${RemoveHost} host=${asked.host} title=${asked.title} onClose=${onClose} />`}
  </div>`;
}

function table(hosts: readonly Host[], mayChange: boolean, ask: (asked: Asked) => void) {
  const row = (host: Host) => {
    const title = hostTitle(host, hosts);
    return hostRow(host, title, mayChange, (verb) => ask({ host, title, verb }));
  };
  return html`<table class="table hosts">
    <thead><tr><th scope="col">Host</th><th scope="col">May use</th><th scope="col">State</th>
      <th scope="col">Authentication</th><td></td></tr></thead>
    <tbody>${sortedHosts(hosts).map(row)}</tbody>
  </table>`;
}
