import { useMemo } from "preact/hooks";
import type { Volume } from "../../../api/resources/cluster-resources.ts";
import { volumePath } from "../frame/places.ts";
import { gauge } from "../parts/gauge.ts";
import { type Children, html } from "../parts/html.ts";
import { icon } from "../parts/icon.ts";
import { problemMark } from "../parts/problems.ts";
import { megabytes, milliseconds, partText } from "../text/size.ts";
import { counted } from "../text/words.ts";

/** `heads` replaces the column headers, for a sortable table. */
export function volumeTable(volumes: readonly Volume[], heads: Children = plainHeads()) {
  return html`<table class="table volumes">
    <thead><tr>${heads}</tr></thead>
    <tbody>${volumes.map((volume) => html`<${Row} key=${volume.uuid} volume=${volume} />`)}</tbody>
  </table>`;
}

export const volumeColumns = [
  { key: "name", head: "Name", unit: "" },
  { key: "usedBytes", head: "Written", unit: "" },
  { key: "reading", head: "Reading", unit: "MB/s" },
  { key: "writing", head: "Writing", unit: "MB/s" },
  { key: "responding", head: "Response", unit: "ms" },
] as const;
export type VolumeColumn = (typeof volumeColumns)[number]["key"];

function plainHeads() {
  return volumeColumns.map(
    ({ head, unit }) => html`<th scope="col">${head} <span>${unit}</span></th>`,
  );
}

/** Renders again only when its volume has changed, because a page may have many rows. */
function Row({ volume }: { volume: Volume }) {
  return useMemo(() => row(volume), [volume]);
}

function row(volume: Volume) {
  const { name, claim, guest, encrypted, connected, usedBytes, usedKnown, sizeBytes, traffic } =
    volume;
  const hosts = new Set(connected.map(({ host }) => host)).size;
  const rate = (value: number) => {
    const text = megabytes(value);
    return html`<td class=${text === "0" ? "idle" : ""}>${text}</td>`;
  };
  return html`<tr>
    <th scope="row"><a href=${volumePath(name)}>${name}</a>${encrypted && icon("lock")}
      ${claim !== undefined && html`<small class="claim">${claim}</small>`}
      ${guest !== undefined && html`<small class="claim">Guest ${guest}</small>`}
      ${problemMark(volume) ?? html`<small>${hosts === 0 ? "No host" : counted(hosts, "host")}</small>`}</th>
    <td>${usedKnown ? html`${partText(usedBytes, sizeBytes)}${gauge(usedBytes, sizeBytes)}` : "Being counted"}</td>
    ${rate(traffic.readBytesPerSecond)}${rate(traffic.writeBytesPerSecond)}
    <td class=${traffic.responseMs === undefined ? "idle" : ""}>${milliseconds(traffic.responseMs)}</td>
  </tr>`;
}
