import { useState } from "preact/hooks";
import type { Volume } from "../../../api/resources/cluster-resources.ts";
import { change } from "../cluster/api.ts";
import { useList } from "../cluster/list.ts";
import { usePage } from "../frame/page-context.ts";
import { hostTitle, shortName } from "../hosts/host-name.ts";
import { Confirm } from "../parts/dialog.ts";
import { html } from "../parts/html.ts";
import { icon } from "../parts/icon.ts";
import { Menu, type MenuItem } from "../parts/menu.ts";
import { notice, tag } from "../parts/notice.ts";
import { listed } from "../text/words.ts";
import { AllowHost } from "./allow-host.ts";

const accessTexts: Readonly<Record<Volume["access"], string>> = {
  everyone: "Everyone on the network may use it, without a password.",
  loopback: "Only root and the brick's user may use it, at portals on loopback.",
  named: "Only these hosts may use it.",
  nobody: "Nobody may use it until you allow a host.",
};

/** Lists the hosts that are allowed to use a volume, or are connected to it. */
export function VolumeHosts({ volume }: { volume: Volume }) {
  const { mayChange } = usePage();
  const [isAdding, setAdding] = useState(false);
  const [denied, deny] = useState<string | null>(null);
  const { name, access, allowed, connected } = volume;
  const isExclusive = allowed.some(({ exclusive }) => exclusive);
  const names = new Set([...allowed, ...connected].map(({ host }) => host));
  const hosts = useList("GET /v1/hosts", {}, [...names].join());
  const row = (host: string) => {
    const sessions = connected.filter((session) => session.host === host);
    const all = hosts?.ok ? hosts.value : [];
    const known = all.find((entry) => entry.name === host);
    const [short, title] = known ? [shortName(known), hostTitle(known, all)] : [host, host];
    const grant = allowed.find((entry) => entry.host === host);
    const terms = [
      grant?.exclusive && "Exclusive",
      grant?.readOnly && "Read-only",
      grant?.ownSecret && "Own secret",
      grant?.note,
    ].filter((term) => term !== undefined);
    const bricks = [...new Set(sessions.map(({ brick }) => `brick ${brick}`))].sort();
    const items: MenuItem[] = [{ text: "Revoke access", isDanger: true, act: () => deny(host) }];
    return html`<tr key=${host}>
      <th scope="row">${short}${short !== host && html`<small>${host}</small>`}
        ${terms.length > 0 && html`<small>${terms.join(" · ")}</small>`}</th>
      <td>${
        sessions.length > 0
          ? html`${tag("good", "Connected", "check")} <small>at ${listed(bricks)}</small>`
          : tag("plain", "Not connected")
      }</td>
      <td>${mayChange && grant !== undefined && html`<${Menu} isSmall label=${`More for ${title}`} items=${items} />`}</td>
    </tr>`;
  };
  return html`<section class="panel">
    <header><h2>Hosts</h2>
      ${mayChange && !isExclusive && html`<button class="button small" onClick=${() => setAdding(true)}>${icon("plus")}Allow host</button>`}
    </header>
    <p class="soft pad">${accessTexts[access]}</p>
    ${names.size > 0 && html`<table class="table volume-hosts"><tbody>${[...names].map(row)}</tbody></table>`}
    ${isAdding && html`<${AllowHost} volume=${name} onClose=${() => setAdding(false)} />`}
    ${
      denied !== null &&
      html`<${DenyHost} volume=${name} host=${denied}
      force=${connected.some(({ host }) => host === denied)} onClose=${() => deny(null)} />`
    }
  </section>`;
}

interface DenyHostProps {
  readonly volume: string;
  readonly host: string;
  /** The host is connected, and the dialog says so. */
  readonly force: boolean;
  readonly onClose: () => void;
}

function DenyHost({ volume, host, force, onClose }: DenyHostProps) {
  const { say } = usePage();
  const act = change("POST /v1/volumes/{name}/deny", { name: volume, to: host, force });
  const onDone = () => {
    say(`${host} may no longer use ${volume}`);
    onClose();
  };
  return html`<${Confirm} title="Revoke access?" verb="Revoke access" act=${act}
    onDone=${onDone} onClose=${onClose}>
    <p><b>${host}</b> loses ${volume} at once.</p>
    ${force && notice("warning", html`<b>It uses the disk now.</b> Unmount it there first.`)}
  <//>`;
}
