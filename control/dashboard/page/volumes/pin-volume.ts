import { useId, useState } from "preact/hooks";
import type { Volume } from "../../../api/resources/cluster-resources.ts";
import { change } from "../cluster/api.ts";
import { usePage } from "../frame/page-context.ts";
import { Confirm } from "../parts/dialog.ts";
import { html, typed } from "../parts/html.ts";

interface VolumeDialogProps {
  readonly volume: Volume;
  readonly onClose: () => void;
}

/** Chooses the brick for the volume's pinned copy, or unpins the volume. */
export function PinVolume({ volume, onClose }: VolumeDialogProps) {
  const { live, say } = usePage();
  const { name, pin } = volume;
  const id = useId();
  const [chosen, choose] = useState(pin?.brick ?? 0);
  const bricks = Object.values(live.bricks)
    .filter(({ number, status, spare }) => (status === "up" && !spare) || number === pin?.brick)
    .sort((a, b) => a.number - b.number);
  const act = change("POST /v1/volumes/{name}/pin", { name, brick: chosen || undefined });
  const onDone = () => {
    say(chosen === 0 ? `${name} has no pinned copy` : `Brick ${chosen} gets a pinned copy`);
    onClose();
  };
  return html`<${Confirm} title=${`Pinned copy of ${name}`} verb="Change" act=${act} onDone=${onDone}
    onClose=${onClose}>
    <label for=${id}>Kept on</label>
    <select id=${id} class="field" onChange=${(event: Event) => choose(Number(typed(event)))}>
      <option value="0" selected=${chosen === 0}>No brick</option>
      ${bricks.map(({ number }) => {
        return html`<option value=${number} selected=${number === chosen}>Brick ${number}</option>`;
      })}
    </select>
    <p class="soft">That brick keeps a full copy. If all other bricks are lost, the volume and its
      snapshots can be recovered from its disk alone. This takes no extra space.</p>
  <//>`;
}

/** Describes a pinned copy: "Brick 3", or "Brick 3, 24 % so far" while it is incomplete. */
export function pinWords(pin: NonNullable<Volume["pin"]>): string {
  const { brick, complete, doneBytes = 0, totalBytes = 0 } = pin;
  if (complete) return `Brick ${brick}`;
  if (totalBytes === 0) return `Brick ${brick}, being checked`;
  return `Brick ${brick}, ${Math.floor((doneBytes / totalBytes) * 100)} % so far`;
}
