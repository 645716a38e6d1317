import { useId, useState } from "preact/hooks";
import type { Host } from "../../../api/resources/cluster-resources.ts";
import { api } from "../cluster/api.ts";
import { useList } from "../cluster/list.ts";
import { portalsOf } from "../cluster/portals.ts";
import { usePage } from "../frame/page-context.ts";
import { volumePath } from "../frame/places.ts";
import { ProjectChoice } from "../frame/project-choice.ts";
import { useTitle } from "../frame/title.ts";
import { hostTitle, sortedHosts } from "../hosts/host-name.ts";
import { addedHost, emptyHost, HostFields, hostFields } from "../hosts/new-host.ts";
import { useChange } from "../parts/dialog.ts";
import { loadingRows } from "../parts/empty.ts";
import { html, typed } from "../parts/html.ts";
import { icon } from "../parts/icon.ts";
import { refusalNotice } from "../parts/refusal.ts";
import { SizeField, sizeBytesOf } from "../parts/size-field.ts";
import { keepText, usualKeep } from "../snapshots/keep-rules.ts";
import { ClassChoice, type ClassName } from "./class-choice.ts";
import { type ColdData, ColdDataChoice } from "./cold-data.ts";
import { protectionChoice } from "./protection-choice.ts";
import { type VolumeInput, whatYouGet } from "./what-you-get.ts";

const newHostChoice = "new";

export function CreateVolumePage() {
  const { live, session, mayChange, go } = usePage();
  const bricks = portalsOf(live).filter(({ status }) => status === "up").length;
  const [input, setInput] = useState<VolumeInput>({
    name: "",
    size: { text: "1", unit: "TiB" },
    copies: bricks > 1 ? 2 : 1,
    compress: false,
    encrypt: false,
    snapshots: true,
  });
  const [hosts, setHosts] = useState<readonly string[]>([]);
  const [newHost, setNewHost] = useState(emptyHost);
  const { isBusy, refusal, carryOut } = useChange();
  const known = useList("GET /v1/hosts", {}, "");
  const projects = useList("GET /v1/projects", {}, "");
  const id = useId();
  useTitle("Create volume");
  const { name, project } = input;
  if (known === null || projects === null) return loadingRows();

  const onSubmit = async (event: SubmitEvent) => {
    event.preventDefault();
    const { copies, code, compress, deviceClass, encrypt } = input;
    const added = hosts.includes(newHostChoice) ? hostFields(newHost) : undefined;
    const made = await carryOut(
      api("POST /v1/volumes", {
        ...{ name, sizeBytes: sizeBytesOf(input.size) ?? 0, project },
        ...{ copies, code, compress, deviceClass, encrypt },
        keep: input.snapshots ? usualKeep : undefined,
        hosts: hosts.filter((host) => host !== newHostChoice),
        ...(added && { newHost: added.name, chap: added.chap }),
      }),
    );
    if (made === null) return;
    go(`${volumePath(name)}/attach`, added ? { newHost: addedHost(newHost, made.secret!) } : {});
  };

  const toggle = (host: string) =>
    setHosts(hosts.includes(host) ? hosts.filter((chosen) => chosen !== host) : [...hosts, host]);
  const hostBox = (value: string, text: string) =>
    html`<label class="check"><input type="checkbox" checked=${hosts.includes(value)}
      onChange=${() => toggle(value)} /><span>${text}</span></label>`;
  return html`<div class="page">
    <header class="title"><div><a class="crumb" href="/volumes">${icon("left")}Volumes</a>
      <h1>Create volume</h1></div></header>
    <div class="columns">
      <form class="panel pad stack form" onSubmit=${onSubmit}>
        <div class="two">
          <div><label for=${id}>Name</label>
            <input id=${id} class="field" autocomplete="off" spellcheck=${false} required maxlength="63"
              pattern="[a-z0-9]([a-z0-9.\\-]*[a-z0-9])?" value=${name}
              title="Lowercase letters, digits, dots and hyphens"
              onInput=${(event: Event) => setInput({ ...input, name: typed(event) })} />
            <p class="hint">Lowercase letters, digits, dots and hyphens.</p></div>
          <${SizeField} input=${input.size} onInput=${(size: VolumeInput["size"]) => setInput({ ...input, size })}
            hint="Takes space only as it is written. You can grow it later." />
        </div>
        <${ProjectChoice} projects=${projects} chosen=${project}
          choose=${(project?: string) => setInput({ ...input, project })} />
        ${protectionChoice(input.copies, bricks, (copies) => setInput({ ...input, copies, code: undefined }))}
        <${ColdDataChoice} chosen=${input} isEncrypted=${input.encrypt}
          choose=${(chosen: ColdData) => setInput({ ...input, ...chosen })} />
        <${ClassChoice} chosen=${input.deviceClass ?? "none"}
          choose=${(deviceClass: ClassName) => setInput({ ...input, deviceClass })} />
        <fieldset><legend>Who may use it</legend><div class="checks">
          ${known?.ok && sortedHosts(known.value.filter(isNamed)).map((host) => hostBox(host.name, hostTitle(host, known.value)))}
          ${hostBox(newHostChoice, "A new host")}
          </div>
          ${
            hosts.includes(newHostChoice)
              ? html`<div class="inset"><${HostFields} input=${newHost} nameField="newHost" onInput=${setNewHost} /></div>`
              : hosts.length === 0 &&
                html`<p class="hint">Without a host, ${(project ?? session.project) ? "nobody" : "only root and the brick's user at loopback portals"} may use it.</p>`
          }
        </fieldset>
        <label class="check"><input type="checkbox" checked=${input.snapshots}
          onChange=${() => setInput({ ...input, snapshots: !input.snapshots })} />
          <span><b>Take snapshots</b><small>${keepText(usualKeep)}.</small></span></label>
        <label class="check"><input type="checkbox" checked=${input.encrypt}
          onChange=${() => setInput({ ...input, encrypt: !input.encrypt, compress: false })} />
          <span><b>Encrypt</b><small>A stolen disk cannot be read. This cannot be changed later.</small></span></label>
        ${refusalNotice(refusal)}
        <div class="actions start">
          <button class="button main" disabled=${isBusy || !mayChange}>Create volume</button>
          ${!isBusy && html`<a class="button quiet" href="/volumes">Cancel</a>`}
        </div>
      </form>
      ${whatYouGet(input, live.overview)}
    </div>
  </div>`;
}

/** Whether an admin configured the host. Others merely logged in to a volume open to all hosts. */
const isNamed = ({ chapUser, volumes }: Host) => chapUser !== undefined || volumes.length > 0;
