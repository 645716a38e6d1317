import { useId, useState } from "preact/hooks";
import type { Snapshot } from "../../../api/resources/snapshot-resources.ts";
import { change } from "../cluster/api.ts";
import { usePage } from "../frame/page-context.ts";
import { Confirm } from "../parts/dialog.ts";
import { html, typed } from "../parts/html.ts";
import { momentText } from "../text/date-time.ts";
import { counted } from "../text/words.ts";

interface DeleteSnapshotsProps {
  /** Newest first. */
  readonly snapshots: readonly Snapshot[];
  readonly onClose: () => void;
}

/** Deletes a range of snapshots. The dialog's dry run says what they free together. */
export function DeleteSnapshots({ snapshots, onClose }: DeleteSnapshotsProps) {
  const { now, say } = usePage();
  // The choice must not shift when a schedule takes or expires a snapshot.
  const [list] = useState(() => snapshots.toReversed());
  const [ends, setEnds] = useState([0, 0]);
  const id = useId();
  const names = list.slice(Math.min(...ends), Math.max(...ends) + 1).map((it) => it.id);
  const onDone = () => {
    say(`Deleted ${counted(names.length, "snapshot")}`);
    onClose();
  };
  const end = (label: string, which: number) => html`<div><label for=${id + label}>${label}</label>
    <select id=${id + label} class="field"
      onChange=${(event: Event) => setEnds(ends.with(which, Number(typed(event))))}>
      ${list.map(
        ({ name, scheduled, takenAt }, at) =>
          html`<option value=${at} selected=${at === ends[which]}>${scheduled ? momentText(new Date(takenAt), now) : name}</option>`,
      )}</select></div>`;
  return html`<${Confirm} title="Delete several snapshots" verb="Delete"
    act=${change("POST /v1/snapshots/delete", { names })} onDone=${onDone} onClose=${onClose}>
    <p>Snapshots share data, so several can free much more than each alone.</p>
    <div class="two">${["From", "To"].map(end)}</div>
  <//>`;
}
