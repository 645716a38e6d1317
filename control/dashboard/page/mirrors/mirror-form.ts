import { useState } from "preact/hooks";
import type { Mirror, MirrorOptions } from "../../../api/resources/mirror-resources.ts";
import { api } from "../cluster/api.ts";
import { usePage } from "../frame/page-context.ts";
import { Confirm } from "../parts/dialog.ts";
import { html, typed } from "../parts/html.ts";
import { NumberField, plainNumber, ratesIn } from "../parts/number-field.ts";

type NumberSetting = "everySeconds" | "timeoutSeconds" | "rpoSeconds" | "bytesPerSecondMax";

/** An empty field is sent as 0 where that has a meaning. Otherwise it is not sent. */
const zeroTexts: Partial<Record<NumberSetting, string>> = {
  bytesPerSecondMax: "No limit",
  rpoSeconds: "By the mode",
};
const zeroOrNothing = (field: NumberSetting) => (field in zeroTexts ? 0 : undefined);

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
  const number = (label: string, field: NumberSetting, option: string, measure = plainNumber) =>
    html`<${NumberField} key=${settings.mode + field} label=${label} name=${field} option=${option}
      measure=${measure} initial=${settings[field] || undefined} placeholder=${emptyText(field)}
      onValue=${(value: number | null) => change({ [field]: value ?? zeroOrNothing(field) })} />`;
  const emptyText = (field: NumberSetting) =>
    zeroTexts[field] ?? (mirror ? "As before" : "Default");
  const setMode = (mode: string) => {
    // The other settings belong to the old mode.
    const { everySeconds: _every, timeoutSeconds: _timeout, strict: _strict, ...lasting } = changes;
    setChanges({ ...lasting, mode: mode as MirrorOptions["mode"] });
  };
  const onStrict = () => {
    const { timeoutSeconds: _timeout, ...lasting } = changes;
    setChanges({ ...lasting, strict: !settings.strict });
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
    <div class="counts">${number("Rate, MB/s", "bytesPerSecondMax", "rate", ratesIn(1e6))}${number("RPO, s", "rpoSeconds", "rpo")}
      ${settings.mode === "async" && number("Every, s", "everySeconds", "every")}
      ${isSynchronous && !settings.strict && number("Timeout, s", "timeoutSeconds", "timeout")}</div>
    ${
      isSynchronous &&
      html`<label class="check"><input type="checkbox" checked=${settings.strict === true}
        name="strict" onChange=${onStrict} />
        <span>Strict: stall hosts rather than answer them without the other site</span></label>`
    }
  <//>`;
}
