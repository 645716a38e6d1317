import { useState } from "preact/hooks";
import type { Mirror, MirrorOptions } from "../../../api/resources/mirror-resources.ts";
import { api } from "../cluster/api.ts";
import { usePage } from "../frame/page-context.ts";
import { Confirm } from "../parts/dialog.ts";
import { html, typed } from "../parts/html.ts";

type NumberField = "everySeconds" | "timeoutSeconds" | "rpoSeconds" | "bytesPerSecondMax";

const modeHints: Record<MirrorOptions["mode"], string> = {
  async: "Writes do not wait. A failover loses those since the last resync.",
  "local-sync": "Writes do not wait. A failover loses those that are queued or on their way.",
  "local-sync+fec": "Like local-sync, but lost packets are repaired. It needs a rate.",
  "network-sync": "Writes wait until they are sent. A failover loses almost none. It needs a rate.",
  "remote-sync": "Writes wait for the other site. A failover loses none.",
  "remote-sync+fec": "Like remote-sync, but lost packets are repaired. It needs a rate.",
};

/** Creates a mirror, or changes `mirror`. It sends only the settings that the user has changed. */
export function MirrorForm(props: { mirror?: Mirror; sites: string[]; onClose: () => void }) {
  const { mirror, sites, onClose } = props;
  const { live } = usePage();
  const members = mirror?.volumes.map(({ name }) => name) ?? [];
  const [name, setName] = useState(mirror?.name ?? "");
  const [to, setTo] = useState(sites[0]!);
  const [chosen, choose] = useState(members);
  const [changes, setChanges] = useState<Partial<MirrorOptions>>({});
  const settings = { mode: "async" as const, ...mirror?.settings, ...changes };
  const change = (more: Partial<MirrorOptions>) => setChanges({ ...changes, ...more });
  const isSynchronous = /^(?:network|remote)/.test(settings.mode);
  const act = () => {
    if (mirror === undefined)
      return api("POST /v1/mirrors", { name, to, volumes: chosen, ...changes });
    const remove = members.filter((volume) => !chosen.includes(volume));
    return api("POST /v1/mirrors/{name}/set", { name, add: chosen, remove, ...changes });
  };
  const checkbox = ({ name }: { name: string }) => {
    const others = chosen.filter((other) => other !== name);
    return html`<label class="check"><input type="checkbox" checked=${chosen.includes(name)}
      onChange=${() => choose(chosen.includes(name) ? others : [...others, name])} /><span>${name}</span></label>`;
  };
  const offered = Object.values(live.volumes).filter(
    (volume) => volume.mirror?.name === mirror?.name || !volume.mirror,
  );
  const select = (label: string, values: string[], value: string, set: (text: string) => void) =>
    html`<label>${label}<select class="field" onChange=${(event: Event) => set(typed(event))}>
      ${values.map((text) => html`<option selected=${text === value}>${text}</option>`)}</select></label>`;
  const number = (label: string, field: NumberField, unit = 1) =>
    html`<label key=${settings.mode + field}>${label}<input class="field" type="number" min="0" step="any" placeholder="Default"
      defaultValue=${(settings[field] ?? 0) / unit || ""}
      onInput=${(event: Event) => change({ [field]: Math.round(unit * Number(typed(event))) })} /></label>`;
  const setMode = (mode: string) => {
    // The other settings belong to the old mode.
    const { bytesPerSecondMax, rpoSeconds } = changes;
    setChanges({ mode: mode as MirrorOptions["mode"], bytesPerSecondMax, rpoSeconds });
  };
  return html`<${Confirm} title=${mirror ? `Change ${name}` : "Create a mirror"} verb="Save" isDanger=${false}
    act=${act} onDone=${onClose} onClose=${onClose}>
    ${
      mirror === undefined &&
      html`<div class="two"><label>Name<input class="field" required autocomplete="off" value=${name}
        onInput=${(event: Event) => setName(typed(event))} /></label>${select("To site", sites, to, setTo)}</div>`
    }
    <fieldset><legend>Volumes</legend><div class="checks few">${offered.map(checkbox)}</div></fieldset>
    <div>${select("Mode", Object.keys(modeHints), settings.mode, setMode)}
      <p class="hint">${modeHints[settings.mode]}</p></div>
    <div class="counts">${number("Rate, MB/s", "bytesPerSecondMax", 1e6)}${number("RPO, s", "rpoSeconds")}
      ${settings.mode === "async" && number("Every, s", "everySeconds")}
      ${isSynchronous && !settings.strict && number("Timeout, s", "timeoutSeconds")}</div>
    ${
      isSynchronous &&
      html`<label class="check"><input type="checkbox" checked=${settings.strict === true}
        onChange=${() => change({ strict: !settings.strict, timeoutSeconds: undefined })} />
        <span>Strict: stall hosts rather than answer them without the other site</span></label>`
    }
  <//>`;
}
