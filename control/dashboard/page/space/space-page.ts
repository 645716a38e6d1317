import { useState } from "preact/hooks";
import type { SpaceReport, VolumeSpace } from "../../../api/resources/space-resources.ts";
import { countTexts, partsShown } from "../../../api/resources/space-text.ts";
import { useReply, versionOf } from "../cluster/list.ts";
import { usePage } from "../frame/page-context.ts";
import { volumePath } from "../frame/places.ts";
import { useTitle } from "../frame/title.ts";
import { whenLoaded } from "../parts/empty.ts";
import { gauge } from "../parts/gauge.ts";
import { html } from "../parts/html.ts";
import { icon } from "../parts/icon.ts";
import { sizeText } from "../text/size.ts";
import { capital, counted } from "../text/words.ts";

const rowsAtOnce = 100;
/** Each request makes the bricks count what has changed. */
const everyMs = 30_000;

export function SpacePage() {
  const { live, now } = usePage();
  const [rows, setRows] = useState(rowsAtOnce);
  const version = `${versionOf(live)} ${Math.floor(now.getTime() / everyMs)}`;
  const report = useReply("GET /v1/space", {}, version);
  useTitle("Space");
  const show = ({ count, cluster, volumes }: SpaceReport) => html`
    ${cluster && partsPanel(cluster)}
    <section class="panel"><header><h2>By volume</h2></header>
      ${volumes.length === 0 ? html`<p class="soft pad">There are none yet.</p>` : volumeRows(volumes.slice(0, rows))}
      ${
        volumes.length > rows &&
        html`<footer><span>${rows} of ${volumes.length.toLocaleString("en")}</span>
          <button class="button small" onClick=${() => setRows(rows + rowsAtOnce)}>Show more</button></footer>`
      }
    </section>
    <p class="soft" role="status">${countTexts[count]}</p>`;
  return html`<div class="page">
    <header class="title"><div><a class="crumb" href="/volumes">${icon("left")}Volumes</a>
      <h1>Space</h1><p>What the data take on the bricks, with all copies.</p></div></header>
    ${whenLoaded(report, show)}
  </div>`;
}

function partsPanel({ usedBytes, parts }: NonNullable<SpaceReport["cluster"]>) {
  const row = ({ name, bytes }: { name: string; bytes: number }) => html`<tr key=${name}>
    <th scope="row">${capital(name)}</th>
    <td>${bytes < 0 && "−"}${sizeText(Math.abs(bytes))}</td>
    <td>${gauge(Math.abs(bytes), usedBytes + parts.savedBytes)}</td></tr>`;
  return html`<section class="panel"><header><h2>${sizeText(usedBytes)} used</h2></header>
    <table class="table">
      <thead><tr><th scope="col">Part</th><th scope="col">Takes</th><td></td></tr></thead>
      <tbody>${partsShown(parts).map(row)}</tbody></table>
  </section>`;
}

function volumeRows(volumes: readonly VolumeSpace[]) {
  const row = ({ name, uuid, deleted, snapshots, ...held }: VolumeSpace) => html`<tr key=${uuid}>
    <th scope="row">${deleted ? name : html`<a href=${volumePath(name)}>${name}</a>`}
      <small>${deleted && "Deleted, "}${counted(snapshots, "snapshot")}</small></th>
    ${[held.dataBytes, held.historyBytes, held.sharedBytes].map((bytes) => html`<td>${sizeText(bytes)}</td>`)}</tr>`;
  return html`<table class="table space">
    <thead><tr>${["Name", "Own data", "History", "Shared"].map((head) => html`<th scope="col">${head}</th>`)}</tr></thead>
    <tbody>${volumes.map(row)}</tbody></table>`;
}
