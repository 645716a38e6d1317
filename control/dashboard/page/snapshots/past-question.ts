import { useId, useState } from "preact/hooks";
import type { Volume } from "../../../api/resources/cluster-resources.ts";
import { api, change } from "../cluster/api.ts";
import { usePage } from "../frame/page-context.ts";
import { volumePath } from "../frame/places.ts";
import { Confirm } from "../parts/dialog.ts";
import { html, typed } from "../parts/html.ts";
import { notice } from "../parts/notice.ts";
import { isoText } from "../text/date-time.ts";
import { counted, listed } from "../text/words.ts";
import { choiceOf, type RecoveryPoint, recoveryPointText } from "./recovery-points.ts";

/** Actions on a snapshot or recovery point. Each needs a confirmation. */
export type PastVerb = "rollback" | "clone" | "lock" | "delete";

export interface PastQuestionProps {
  readonly volume: Volume;
  readonly recoveryPoint: RecoveryPoint;
  readonly onClose: () => void;
}

export function RollBack({ volume, recoveryPoint, onClose }: PastQuestionProps) {
  const { now, say } = usePage();
  const [isForced, setForced] = useState(false);
  const { name, connected } = volume;
  const hosts = new Set(connected.map(({ host }) => host)).size;
  const text = recoveryPointText(recoveryPoint, now);
  const act = change("POST /v1/volumes/{name}/rollback", {
    name: volume.uuid,
    ...choiceOf(recoveryPoint),
    force: isForced,
  });
  const onDone = () => {
    say(`${name} is rolled back to ${text}`);
    onClose();
  };
  return html`<${Confirm} title=${`Roll back ${name}?`} verb="Roll back" mustType=${name}
    act=${act} onDone=${onDone} onClose=${onClose}>
    <p>It returns to <b>${text}</b>. Later writes are undone.</p>
    ${
      hosts > 0 &&
      html`${notice("warning", html`<b>${counted(hosts, "host")} ${hosts === 1 ? "uses" : "use"} it now.</b> Unmount it there first.`)}
        <label class="check"><input type="checkbox" name="force" checked=${isForced} onChange=${() => setForced(!isForced)} />
          <span>Roll back anyway<small>Hosts may then write old data from their memory.</small></span></label>`
    }
    <p class="soft">END takes a snapshot first, so you can undo this.</p>
  <//>`;
}

interface CloneProps {
  readonly volume: Pick<Volume, "name" | "uuid">;
  /** Absent: the present. */
  readonly recoveryPoint?: RecoveryPoint;
  readonly onClose: () => void;
}

export function CloneVolume({ volume, recoveryPoint, onClose }: CloneProps) {
  const { now, go, say } = usePage();
  const [name, setName] = useState(`${volume.name}-clone`);
  const id = useId();
  const act = () =>
    api("POST /v1/volumes/{name}/clone", {
      name: volume.uuid,
      as: name,
      ...(recoveryPoint && choiceOf(recoveryPoint)),
    });
  const when = recoveryPoint
    ? html`was in <b>${recoveryPointText(recoveryPoint, now)}</b>`
    : "is now";
  const onDone = () => {
    say(`${name} is ready`);
    go(volumePath(name));
  };
  return html`<${Confirm} title=${`Clone ${volume.name}`} verb="Clone" isDanger=${false}
    act=${act} onDone=${onDone} onClose=${onClose}>
    <p>A new volume, as ${volume.name} ${when}. It is ready
      at once, and takes space only as it is changed.</p>
    <div><label for=${id}>Name</label>
      <input id=${id} name="as" class="field" autocomplete="off" spellcheck=${false} required value=${name}
        onInput=${(event: Event) => setName(typed(event))} /></div>
  <//>`;
}

export function LockSnapshot({ volume, recoveryPoint, onClose }: PastQuestionProps) {
  const { now, say } = usePage();
  const { name } = recoveryPoint.snapshot!;
  const [until, setUntil] = useState("");
  const id = useId();
  const tomorrow = isoText(new Date(now.getTime() + 24 * 3_600_000)).slice(0, 10);
  const act = () => {
    // The lock lasts until the end of that day, in the browser's time zone.
    const end = new Date(`${until}T23:59:59`).toISOString();
    return api("POST /v1/snapshots/{name}/lock", { name, volume: volume.name, until: end });
  };
  const onDone = () => {
    say(`${name} is locked`);
    onClose();
  };
  return html`<${Confirm} title=${`Lock ${name}?`} verb="Lock" isDanger=${false}
    act=${act} onDone=${onDone} onClose=${onClose}>
    <p>Until then nobody can delete the snapshot, not even you. A lock can be extended,
      but never shortened.</p>
    <div><label for=${id}>Locked until</label>
      <input id=${id} name="until" class="field" type="date" required min=${tomorrow} value=${until}
        onInput=${(event: Event) => setUntil(typed(event))} /></div>
  <//>`;
}

export function DeleteSnapshot({ recoveryPoint, onClose }: Omit<PastQuestionProps, "volume">) {
  const { say } = usePage();
  const { id, name, volumes } = recoveryPoint.snapshot!;
  const act = change("POST /v1/snapshots/{name}/delete", { name: id });
  const onDone = () => {
    say(`${name} is deleted`);
    onClose();
  };
  return html`<${Confirm} title=${`Delete ${name}?`} verb="Delete" act=${act} onDone=${onDone} onClose=${onClose}>
    <p>${listed(volumes)} can no longer be cloned from it or rolled back to it. Its clones are not affected.</p>
  <//>`;
}
