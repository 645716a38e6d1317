import { useState } from "preact/hooks";
import type { Snapshot } from "../../../api/resources/snapshot-resources.ts";
import { useList, versionOf } from "../cluster/list.ts";
import { usePage } from "../frame/page-context.ts";
import { pendingPanel } from "../parts/empty.ts";
import { html } from "../parts/html.ts";
import { Menu } from "../parts/menu.ts";
import { problemMark } from "../parts/problems.ts";
import { CloneVolume, DeleteSnapshot } from "../snapshots/past-question.ts";
import { dateTimeText } from "../text/date-time.ts";
import { sizeText } from "../text/size.ts";

const rowsAtOnce = 20;

interface Kept {
  readonly snapshot: Snapshot;
  readonly volume: Snapshot["members"][number];
}

/** Lists the snapshots that have outlived their volume, and so are on no volume's page. */
export function KeptSnapshots() {
  const { live, now, mayChange } = usePage();
  const [changes, setChanges] = useState(0);
  const [rows, setRows] = useState(rowsAtOnce);
  const [asked, ask] = useState<(Kept & { question: unknown }) | null>(null);
  const version = `${versionOf(live)} ${changes}`;
  const answer = useList("GET /v1/snapshots", { kept: true }, version);
  if (answer === null) return pendingPanel();
  const all = (answer.ok ? answer.value : []).flatMap((snapshot) =>
    snapshot.members.filter(({ destroyed }) => destroyed).map((volume) => ({ snapshot, volume })),
  );
  if (all.length === 0) return null;
  const onClose = () => {
    ask(null);
    setChanges(changes + 1);
  };
  const row = (kept: Kept) => {
    const { id, name, takenAt, onlyBytes } = kept.snapshot;
    const items = [
      { text: "Clone", act: () => ask({ ...kept, question: CloneVolume }) },
      { text: "Delete", isDanger: true, act: () => ask({ ...kept, question: DeleteSnapshot }) },
    ];
    return html`<tr key=${`${id} ${kept.volume.uuid}`}>
      <th scope="row">${name}<small>Of ${kept.volume.name}</small>${problemMark(kept.snapshot)}</th>
      <td>${onlyBytes === undefined ? "–" : sizeText(onlyBytes)}</td>
      <td>${sizeText(kept.volume.sizeBytes)}</td>
      <td>${dateTimeText(new Date(takenAt), now)}</td>
      <td>${mayChange && html`<${Menu} isSmall label=${`More for ${name}`} items=${items} />`}</td>
    </tr>`;
  };
  const recoveryPoint = asked && {
    ms: Date.parse(asked.snapshot.takenAt),
    snapshot: asked.snapshot,
  };
  return html`<section class="panel">
    <header><h2>Snapshots of destroyed volumes</h2></header>
    <table class="table deleted">
      <thead><tr><th scope="col">Name</th><th scope="col">Frees</th><th scope="col">Size</th>
        <th scope="col">Taken</th><td></td></tr></thead>
      <tbody>${all.slice(0, rows).map(row)}</tbody>
    </table>
    ${
      all.length > rows &&
      html`<footer><span>${rows} of ${all.length}</span>
        <button class="button small" onClick=${() => setRows(rows + rowsAtOnce)}>Show more</button></footer>`
    }
    ${asked && html`<${asked.question} volume=${asked.volume} recoveryPoint=${recoveryPoint} onClose=${onClose} />`}
  </section>`;
}
