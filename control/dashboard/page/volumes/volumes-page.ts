import { useMemo, useState } from "preact/hooks";
import type { Volume } from "../../../api/resources/cluster-resources.ts";
import { usePage } from "../frame/page-context.ts";
import { useTitle } from "../frame/title.ts";
import { emptyPanel } from "../parts/empty.ts";
import { html, typed } from "../parts/html.ts";
import { icon } from "../parts/icon.ts";
import { SnapshotSchedules } from "../snapshots/snapshot-schedules.ts";
import { sizeText } from "../text/size.ts";
import { counted } from "../text/words.ts";
import { DeletedVolumes } from "./deleted-volumes.ts";
import { KeptSnapshots } from "./kept-snapshots.ts";
import { type VolumeColumn, volumeColumns, volumeTable } from "./volume-table.ts";

const rowsAtOnce = 100;

export function VolumesPage() {
  const { live, mayChange } = usePage();
  const [wanted, setWanted] = useState("");
  const [order, setOrder] = useState<Order>({ column: "name" });
  const [rows, setRows] = useState(rowsAtOnce);
  useTitle("Volumes");
  const all = Object.values(live.volumes);
  const written = all.reduce((sum, { usedBytes }) => sum + usedBytes, 0);
  const create = html`<a class="button main" href="/create-volume">${icon("plus")}Create volume</a>`;
  // Rows keep their order while their numbers change, until the user sorts again.
  const names = useMemo(() => sortedNames(all, order), [order, Object.keys(live.volumes).join()]);
  const text = wanted.trim().toLowerCase();
  const found = names
    .flatMap((name) => live.volumes[name] ?? [])
    .filter(({ name, claim, guest }) =>
      [name, claim, guest].some((it) => it?.toLowerCase().includes(text)),
    );
  return html`<div class="page">
    <header class="title">
      <div><h1>Volumes</h1>${all.length > 0 && html`<p>${counted(all.length, "volume")}, ${sizeText(written)} written. <a class="link" href="/space">What holds the space?</a></p>`}</div>
      <div class="actions">
        ${
          all.length > 1 &&
          html`<input class="field search" type="search" placeholder="Find a volume"
            aria-label="Find a volume" value=${wanted}
            onInput=${(event: Event) => setWanted(typed(event))} />`
        }
        ${mayChange && create}
      </div>
    </header>
    ${
      all.length === 0
        ? emptyPanel(
            "No volumes yet",
            "A volume is a disk that your hosts reach over the network. It takes space only as it is written.",
            mayChange && create,
          )
        : html`<section class="panel">
            ${volumeTable(found.slice(0, rows), sortableHeads(order, setOrder))}
            ${found.length === 0 && html`<p class="soft pad" role="status">No volume has “${wanted}” in its name, claim or guest.</p>`}
            ${
              found.length > rows &&
              html`<footer><span>${rows} of ${found.length.toLocaleString("en")}</span>
                <button class="button small" onClick=${() => setRows(rows + rowsAtOnce)}>Show more</button></footer>`
            }
          </section>`
    }
    <${DeletedVolumes} />
    <${KeptSnapshots} />
    <${SnapshotSchedules} />
  </div>`;
}

const numberIn: Readonly<Record<Exclude<VolumeColumn, "name">, (volume: Volume) => number>> = {
  usedBytes: ({ usedBytes }) => usedBytes,
  reading: ({ traffic }) => traffic.readBytesPerSecond,
  writing: ({ traffic }) => traffic.writeBytesPerSecond,
  responding: ({ traffic }) => traffic.responseMs ?? 0,
};

/** The sort order. Each header click creates a new object, which forces a fresh sort. */
interface Order {
  readonly column: VolumeColumn;
}

/** Sorts names ascending, and numbers descending. */
function sortedNames(volumes: Volume[], { column }: Order): string[] {
  const byName = (a: Volume, b: Volume) => names.compare(a.name, b.name);
  const value = column === "name" ? () => 0 : numberIn[column];
  const sorted = volumes.toSorted((a, b) => value(b) - value(a) || byName(a, b));
  return sorted.map(({ name }) => name);
}

/** Compares digits numerically, so that "disk2" comes before "disk10". */
const names = new Intl.Collator("en", { numeric: true });

function sortableHeads(order: Order, sort: (order: Order) => void) {
  return volumeColumns.map(({ key, head, unit }) => {
    const direction = key === "name" ? "ascending" : "descending";
    return html`<th scope="col" aria-sort=${key === order.column ? direction : undefined}>
      <button onClick=${() => sort({ column: key })}>${head} <span>${unit}</span></button></th>`;
  });
}
