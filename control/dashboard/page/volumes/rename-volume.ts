import { useId, useState } from "preact/hooks";
import type { Volume } from "../../../api/resources/cluster-resources.ts";
import { change } from "../cluster/api.ts";
import { usePage } from "../frame/page-context.ts";
import { volumePath } from "../frame/places.ts";
import { Confirm } from "../parts/dialog.ts";
import { html, typed } from "../parts/html.ts";
import { notice } from "../parts/notice.ts";
import { counted } from "../text/words.ts";

export function RenameVolume({ volume, onClose }: { volume: Volume; onClose: () => void }) {
  const { go, say } = usePage();
  const { name } = volume;
  const [to, setTo] = useState(name);
  const id = useId();
  const hosts = new Set(volume.connected.map(({ host }) => host)).size;
  const act = change("POST /v1/volumes/{name}/rename", { name, to, force: hosts > 0 });
  const onDone = () => {
    say(`${name} is called ${to} now`);
    onClose();
    go(volumePath(to));
  };
  return html`<${Confirm} title=${`Rename ${name}`} verb="Rename" isDanger=${hosts > 0}
    ...${hosts > 0 ? { mustType: name } : {}} act=${act} onDone=${onDone} onClose=${onClose}>
    <div><label for=${id}>New name</label>
      <input id=${id} name="to" class="field" autocomplete="off" spellcheck=${false} required value=${to}
        onInput=${(event: Event) => setTo(typed(event))} />
      <p class="hint">Its iSCSI target gets this name, too, so hosts must be attached again. Its data,
        snapshots, backups and mirror stay with it, not with the old name.</p></div>
    ${
      hosts > 0 &&
      notice(
        "warning",
        html`<b>${counted(hosts, "host")} ${hosts === 1 ? "uses" : "use"} it now</b> and
        may lose the disk. Unmount it there first.`,
      )
    }
  <//>`;
}
