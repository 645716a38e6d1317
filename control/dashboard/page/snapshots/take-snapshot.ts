import { useId, useState } from "preact/hooks";
import { api } from "../cluster/api.ts";
import { usePage } from "../frame/page-context.ts";
import { Confirm } from "../parts/dialog.ts";
import { html, typed } from "../parts/html.ts";
import { isoText } from "../text/date-time.ts";

interface TakeSnapshotProps {
  readonly volume: string;
  readonly onClose: () => void;
}

export function TakeSnapshot({ volume, onClose }: TakeSnapshotProps) {
  const { now, say } = usePage();
  const [name, setName] = useState(() => isoText(now).replace(" ", "-").replaceAll(":", ""));
  const id = useId();
  const onDone = () => {
    say(`Snapshot ${name} is taken`);
    onClose();
  };
  return html`<${Confirm} title=${`Take a snapshot of ${volume}`} verb="Take snapshot" isDanger=${false}
    act=${() => api("POST /v1/snapshots", { name, volumes: [volume] })} onDone=${onDone} onClose=${onClose}>
    <div><label for=${id}>Name</label>
      <input id=${id} class="field" autocomplete="off" spellcheck=${false} required value=${name}
        onInput=${(event: Event) => setName(typed(event))} />
      <p class="hint">It keeps the volume as it is now. Hosts keep working.</p></div>
  <//>`;
}
