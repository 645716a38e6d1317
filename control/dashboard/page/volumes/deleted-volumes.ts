import { useId, useState } from "preact/hooks";
import type { DeletedVolume } from "../../../api/resources/cluster-resources.ts";
import { api, change } from "../cluster/api.ts";
import { useList, versionOf } from "../cluster/list.ts";
import { usePage } from "../frame/page-context.ts";
import { Confirm } from "../parts/dialog.ts";
import { pendingPanel } from "../parts/empty.ts";
import { html, typed } from "../parts/html.ts";
import { Menu } from "../parts/menu.ts";
import { problemMark } from "../parts/problems.ts";
import { dateTimeText, spanText } from "../text/date-time.ts";
import { sizeText } from "../text/size.ts";

/** Lists the deleted volumes that can still be restored. */
export function DeletedVolumes() {
  const { live, now, mayChange } = usePage();
  const [changes, setChanges] = useState(0);
  const [restored, restore] = useState<DeletedVolume | null>(null);
  const [destroyed, destroy] = useState<DeletedVolume | null>(null);
  const count = live.overview.counts.volumes;
  const answer = useList("GET /v1/deleted-volumes", {}, `${count} ${versionOf(live)} ${changes}`);
  if (answer === null) return pendingPanel();
  if (!answer.ok || answer.value.length === 0) return null;
  const onClose = () => {
    restore(null);
    destroy(null);
    setChanges(changes + 1);
  };
  const row = (volume: DeletedVolume) => {
    const { name, uuid, usedBytes, deletedAt, restorableUntil } = volume;
    const items = [
      { text: "Restore", act: () => restore(volume) },
      { text: "Destroy now", isDanger: true, act: () => destroy(volume) },
    ];
    return html`<tr key=${uuid}>
      <th scope="row">${name}${problemMark(volume)}</th>
      <td>${sizeText(usedBytes)}</td>
      <td>${dateTimeText(new Date(deletedAt), now)}</td>
      <td>${spanText((Date.parse(restorableUntil) - now.getTime()) / 1000)}</td>
      <td>${mayChange && html`<${Menu} isSmall label=${`More for ${name}`} items=${items} />`}</td>
    </tr>`;
  };
  return html`<section class="panel">
    <header><h2>Deleted volumes</h2></header>
    <table class="table deleted">
      <thead><tr><th scope="col">Name</th><th scope="col">Written</th><th scope="col">Deleted</th>
        <th scope="col">Restorable for</th><td></td></tr></thead>
      <tbody>${answer.value.map(row)}</tbody>
    </table>
    ${restored && html`<${Restore} volume=${restored} onClose=${onClose} />`}
    ${destroyed && html`<${Destroy} volume=${destroyed} onClose=${onClose} />`}
  </section>`;
}

interface DeletedProps {
  readonly volume: DeletedVolume;
  readonly onClose: () => void;
}

function Restore({ volume, onClose }: DeletedProps) {
  const { live, say } = usePage();
  const isTaken = live.volumes[volume.name] !== undefined;
  const [name, setName] = useState(isTaken ? `${volume.name}-restored` : volume.name);
  const id = useId();
  const act = () =>
    api("POST /v1/deleted-volumes/{volume}/restore", { volume: volume.uuid, as: name });
  const onDone = () => {
    say(`${name} is back`);
    onClose();
  };
  return html`<${Confirm} title=${`Restore ${volume.name}?`} verb="Restore" isDanger=${false}
    act=${act} onDone=${onDone} onClose=${onClose}>
    <p>It comes back with all its data, and the same hosts may use it.</p>
    <div><label for=${id}>Name</label>
      <input id=${id} name="as" class="field" autocomplete="off" spellcheck=${false} value=${name}
        onInput=${(event: Event) => setName(typed(event))} />
      ${isTaken && html`<p class="hint">Another volume is called ${volume.name} now.</p>`}</div>
  <//>`;
}

function Destroy({ volume, onClose }: DeletedProps) {
  const { say } = usePage();
  const act = change("POST /v1/deleted-volumes/{volume}/destroy", { volume: volume.uuid });
  const onDone = () => {
    say(`${volume.name} is destroyed`);
    onClose();
  };
  return html`<${Confirm} title=${`Destroy ${volume.name}?`} verb="Destroy" mustType=${volume.name}
    act=${act} onDone=${onDone} onClose=${onClose}>
    <p>Its ${sizeText(volume.usedBytes)} of data are gone for good, and their space becomes free.
      ${volume.keepSnapshots && "Its snapshots stay."}</p>
  <//>`;
}
