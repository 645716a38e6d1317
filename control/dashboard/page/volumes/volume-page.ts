import { useState } from "preact/hooks";
import type { Job, Volume } from "../../../api/resources/cluster-resources.ts";
import { usePage } from "../frame/page-context.ts";
import { volumePath } from "../frame/places.ts";
import { useTitle } from "../frame/title.ts";
import { html } from "../parts/html.ts";
import { icon } from "../parts/icon.ts";
import { Menu } from "../parts/menu.ts";
import { notice, tag, withCode } from "../parts/notice.ts";
import { problemNotices, seriousProblems } from "../parts/problems.ts";
import { CloneVolume } from "../snapshots/past-question.ts";
import { VolumePast } from "../snapshots/volume-past.ts";
import { spanText } from "../text/date-time.ts";
import { partText, sizeText } from "../text/size.ts";
import { capital, counted, printable, sentence } from "../text/words.ts";
import { TrafficPanel } from "../traffic/traffic-panel.ts";
import { classFacts } from "./class-choice.ts";
import { codingFacts } from "./cold-data.ts";
import { DeleteVolume } from "./delete-volume.ts";
import { LimitVolume, limitWords } from "./limit-volume.ts";
import { MoveVolume } from "./move-volume.ts";
import { PinVolume, pinWords } from "./pin-volume.ts";
import { ProtectVolume } from "./protect-volume.ts";
import { protectionNow } from "./protection.ts";
import { RenameVolume } from "./rename-volume.ts";
import { ResizeVolume } from "./resize-volume.ts";
import { RestoreDamage } from "./restore-damage.ts";
import { useVolume } from "./use-volume.ts";
import { VolumeHosts } from "./volume-hosts.ts";

export function VolumePage({ name }: { name: string }) {
  const { live, session, mayChange, isAdmin } = usePage();
  const [asked, ask] = useState<
    "rename" | "clone" | "resize" | "protect" | "pin" | "limit" | "move" | "delete" | null
  >(null);
  const found = useVolume(name);
  useTitle(name);
  const crumb = html`<a class="crumb" href="/volumes">${icon("left")}Volumes</a>`;
  if (found.volume === null) {
    return html`<div class="page"><header class="title"><div>${crumb}<h1>${name}</h1></div></header>
      ${found.instead}</div>`;
  }
  const { volume } = found;
  const restore = live.overview.jobs.find((job) => job.kind === "restore" && job.volume === name);
  const close = () => ask(null);
  const items = [
    { text: "Rename", act: () => ask("rename") },
    { text: "Clone", act: () => ask("clone") },
    { text: "Change size", act: () => ask("resize") },
    { text: "Change protection", act: () => ask("protect") },
    ...(session.project === undefined
      ? [
          { text: "Pin to a brick", act: () => ask("pin") },
          { text: "Change limits", act: () => ask("limit") },
        ]
      : []),
    ...(isAdmin ? [{ text: "Move to a project", act: () => ask("move") }] : []),
    { text: "Delete", isDanger: true, act: () => ask("delete") },
  ];
  return html`<div class="page">
    <header class="title">
      <div>${crumb}<h1>${name}</h1><p class="tags">${tagsOf(volume)}</p></div>
      <div class="actions">
        <a class="button main" href=${`${volumePath(name)}/attach`}>${icon("plug")}Attach</a>
        ${mayChange && html`<${Menu} label=${`More for ${name}`} items=${items} />`}
      </div>
    </header>
    ${problemNotices(volume)}
    ${restoring(restore)}
    ${restore?.damage && html`<${RestoreDamage} volume=${name} damage=${restore.damage} />`}
    <${TrafficPanel} volume=${name} traffic=${volume.traffic} />
    <${VolumePast} volume=${volume}>
      ${about(volume, live.overview.failuresMax)}
      <${VolumeHosts} volume=${volume} />
    <//>
    ${asked === "rename" && html`<${RenameVolume} volume=${volume} onClose=${close} />`}
    ${asked === "clone" && html`<${CloneVolume} volume=${volume} onClose=${close} />`}
    ${asked === "resize" && html`<${ResizeVolume} volume=${volume} onClose=${close} />`}
    ${asked === "protect" && html`<${ProtectVolume} volume=${volume} onClose=${close} />`}
    ${asked === "pin" && html`<${PinVolume} volume=${volume} onClose=${close} />`}
    ${asked === "limit" && html`<${LimitVolume} volume=${volume} onClose=${close} />`}
    ${asked === "move" && html`<${MoveVolume} volume=${volume} onClose=${close} />`}
    ${asked === "delete" && html`<${DeleteVolume} volume=${volume} onClose=${close} />`}
  </div>`;
}

const conditionWords: Partial<Record<Volume["condition"], string>> = {
  data_lost: "Data lost",
  unavailable: "Unavailable",
  out_of_space: "Out of space",
  under_replicated: "Under-replicated",
};

function tagsOf(volume: Volume) {
  const { connected, copies, copiesMade, code, compress, encrypted, readOnly, mirror } = volume;
  const hosts = new Set(connected.map(({ host }) => host)).size;
  const [worst] = seriousProblems(volume);
  return [
    worst &&
      tag(worst.severity, conditionWords[volume.condition] ?? capital(worst.severity), "warning"),
    hosts > 0
      ? tag("good", `${counted(hosts, "host")} connected`, "check")
      : tag("plain", "Not in use"),
    mirror && tag("plain", `Mirror ${mirror.name}: ${mirror.role}`, "copy"),
    readOnly && tag("plain", "Read-only"),
    encrypted && tag("plain", "Encrypted", "lock"),
    tag("plain", copies === 1 ? "1 copy" : `${copies} copies`),
    code && tag("plain", `Code ${code}`),
    compress && tag("plain", "Compressed"),
    copiesMade < copies && tag("plain", "Making more copies"),
  ];
}

/** Shows the progress of a restore, during which hosts can already use the volume. */
function restoring(job: Job | undefined) {
  if (job === undefined) return null;
  const { doneBytes = 0, totalBytes, leftSeconds, waitsFor } = job;
  const left = leftSeconds === undefined ? "" : `, about ${spanText(leftSeconds)} left`;
  const done =
    totalBytes === undefined ? "Restoring" : `${partText(doneBytes, totalBytes)} restored`;
  const text = html`<b>${done}${left}.</b> Hosts can use it already.`;
  return waitsFor === undefined
    ? notice("plain", text)
    : notice("warning", html`${text} The restore is stalled: ${withCode(sentence(waitsFor))}`);
}

function about(volume: Volume, failuresMax: number) {
  const { usedBytes, usedKnown, sizeBytes, freeBytes, servedBy, target } = volume;
  const facts = [
    ...(volume.project === undefined ? [] : [["Project", volume.project]]),
    ...(volume.claim === undefined ? [] : [["Kubernetes claim", volume.claim]]),
    ...(volume.guest === undefined ? [] : [["Proxmox guest", volume.guest]]),
    ["Written", usedKnown ? partText(usedBytes, sizeBytes) : "Being counted"],
    ...(usedKnown ? [["Free space for", `${sizeText(freeBytes)} more`]] : []),
    ["Keeps running if", protectionNow(volume, failuresMax)],
    ...codingFacts(volume),
    ...classFacts(volume),
    ...(volume.pin === undefined ? [] : [["Pinned copy", pinWords(volume.pin)]]),
    ...(volume.limits === undefined ? [] : [["Limits", limitWords(volume.limits)]]),
    ...(volume.source === undefined ? [] : [["Source", sourceText(volume.source)]]),
    ["Served by", servedBy === undefined ? "No brick until a host connects" : `Brick ${servedBy}`],
    ["iSCSI target", target],
    ...Object.entries(volume.labels ?? {}).map((pair) => ["Label", printable(pair.join("="))]),
  ];
  return html`<section class="panel"><header><h2>About</h2></header>
    <dl class="facts">${facts.map(([term, fact]) => html`<div><dt>${term}</dt><dd>${fact}</dd></div>`)}</dl>
  </section>`;
}

function sourceText({ volume, snapshot, backup }: NonNullable<Volume["source"]>): string {
  if (backup !== undefined) return `Backup ${backup.slice(0, 12)}`;
  return snapshot === undefined ? `Volume ${volume}` : `Snapshot ${snapshot} of ${volume}`;
}
