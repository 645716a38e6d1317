import { useState } from "preact/hooks";
import type { Mirror } from "../../../api/resources/mirror-resources.ts";
import { useList } from "../cluster/list.ts";
import { usePage } from "../frame/page-context.ts";
import { useTitle } from "../frame/title.ts";
import { emptyPanel, whenLoaded } from "../parts/empty.ts";
import { gauge } from "../parts/gauge.ts";
import { html } from "../parts/html.ts";
import { Menu } from "../parts/menu.ts";
import { tag, withCode } from "../parts/notice.ts";
import { problemMark } from "../parts/problems.ts";
import { spanText } from "../text/date-time.ts";
import { megabytes, partText } from "../text/size.ts";
import { capital, firstOf, sentence } from "../text/words.ts";
import { MirrorForm } from "./mirror-form.ts";
import { MirrorQuestion, type MirrorVerb } from "./mirror-question.ts";

type Asked = { readonly verb: MirrorVerb | "change"; readonly id: string } | "create" | null;

export function MirrorsPage() {
  const { live, isAdmin } = usePage();
  const [asked, ask] = useState<Asked>(null);
  const mirrors = useList("GET /v1/mirrors", {}, `${live.at} ${asked === null}`);
  const sites = useList("GET /v1/sites", {}, asked === null);
  useTitle("Mirrors");
  // Both lists appear together, because on a phone the button pushes down what is below it.
  const isLoaded = mirrors !== null && sites !== null;
  const names = isLoaded && sites.ok ? sites.value.map(({ name }) => name) : [];
  const onClose = () => ask(null);
  const create = html`<div class="actions"><button class="button main" onClick=${() => ask("create")}>
    Create mirror</button></div>`;
  const list = (all: Mirror[]) => {
    if (all.length > 0) return mirrorTable(all, isAdmin ? ask : null);
    const text = "A mirror keeps volumes at a second END cluster too. `endisk site` pairs the two.";
    return emptyPanel("No mirrors yet", withCode(text));
  };
  const dialog = () => {
    if (asked === "create") return html`<${MirrorForm} sites=${names} onClose=${onClose} />`;
    const mirror = mirrors?.ok && mirrors.value.find(({ id }) => id === asked?.id);
    if (asked === null || !mirror) return null;
    return asked.verb === "change"
      ? html`<${MirrorForm} mirror=${mirror} sites=${names} onClose=${onClose} />`
      : html`<${MirrorQuestion} mirror=${mirror} verb=${asked.verb} onClose=${onClose} />`;
  };
  return html`<div class="page">
    <header class="title"><div><h1>Mirrors</h1><p>Volumes that a second site can take over.</p></div>
      ${isAdmin && names.length > 0 && create}</header>
    ${whenLoaded(isLoaded ? mirrors : null, list)}${dialog()}
  </div>`;
}

function mirrorTable(mirrors: readonly Mirror[], ask: ((asked: Asked) => void) | null) {
  const row = (mirror: Mirror) => {
    const { id, name, role, site, settings, lagSeconds, atRisk } = mirror;
    const volumes = mirror.volumes.map(({ name, nameThere }) =>
      nameThere ? `${name} (${nameThere} at ${site})` : name,
    );
    const item = (verb: MirrorVerb | "change", text: string, isDanger = false) => {
      return { text, isDanger, act: () => ask!({ verb, id }) };
    };
    const takeOver = [
      item("failover", "Fail over to this site"),
      item("force", "Force a failover", true),
    ];
    const items = [
      ...(role === "primary" ? [item("change", "Change")] : takeOver),
      ...(role !== "secondary" || mirror.pending ? [item("demote", "Demote this site", true)] : []),
      item("delete", "Delete", true),
    ];
    return html`<tr key=${id}>
      <th scope="row">${name}<small>${firstOf(volumes, 3)}</small></th>
      <td data-head="This site">${capital(role)}<small>${settings.mode} ${role === "secondary" ? "from" : "to"} ${site}</small></td>
      <td data-head="State">${stateCell(mirror)}</td>
      <td data-head="Lag">${lagSeconds === undefined ? "–" : spanText(lagSeconds)}<small>At risk: ${atRisk}</small></td>
      <td data-head="Link">${linkCell(mirror)}</td>
      <td>${ask !== null && html`<${Menu} isSmall label=${`More for ${name}`} items=${items} />`}</td>
    </tr>`;
  };
  return html`<section class="panel"><table class="table mirrors cards">
    <thead><tr>${["Mirror", "This site", "State", "Lag", "Link"].map((head) => html`<th scope="col">${head}</th>`)}
      <td></td></tr></thead>
    <tbody>${mirrors.map(row)}</tbody></table></section>`;
}

function stateCell(mirror: Mirror) {
  const { state, fault, resync, protected: isProtected } = mirror;
  const mark = problemMark(mirror);
  const { doneBytes = 0, totalBytes, leftSeconds } = resync ?? {};
  const left = leftSeconds === undefined ? "" : `, about ${spanText(leftSeconds)} left`;
  const shown =
    state === "ok"
      ? tag(
          mark === null ? "good" : "plain",
          isProtected ? "Protected" : mark === null ? "OK" : "Running",
          mark === null ? "check" : undefined,
        )
      : state === "resyncing" || state === "first copy"
        ? tag("plain", capital(state))
        : tag(state === "split brain" ? "critical" : "warning", capital(state), "warning");
  return html`${shown}${fault === undefined ? mark : html`<small>${withCode(sentence(fault))}</small>`}
    ${totalBytes && html`<small>${partText(doneBytes, totalBytes)}${left}</small>${gauge(doneBytes, totalBytes)}`}`;
}

function linkCell({ connected, link, settings }: Mirror) {
  if (!connected || link === undefined) return "–";
  return html`${megabytes(link.bytesPerSecond)} MB/s
    ${settings.fec && html`<small>${(100 * link.lossShare).toFixed(1)} % lost</small>`}`;
}
