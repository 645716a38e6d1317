import { useState } from "preact/hooks";
import type { Volume } from "../../../api/resources/cluster-resources.ts";
import { change } from "../cluster/api.ts";
import { usePage } from "../frame/page-context.ts";
import { Confirm } from "../parts/dialog.ts";
import { html } from "../parts/html.ts";
import { notice } from "../parts/notice.ts";
import { sizeText } from "../text/size.ts";
import { counted } from "../text/words.ts";

export function DeleteVolume({ volume, onClose }: { volume: Volume; onClose: () => void }) {
  const { go, say } = usePage();
  const [isForGood, setForGood] = useState(false);
  const [keepSnapshots, setKeeping] = useState(false);
  const { name, usedBytes } = volume;
  const hosts = new Set(volume.connected.map(({ host }) => host)).size;
  const act = change("POST /v1/volumes/{name}/delete", {
    name: volume.uuid,
    force: hosts > 0,
    now: isForGood,
    keepSnapshots,
    withSnapshots: isForGood && !keepSnapshots,
  });
  const onDone = () => {
    say(isForGood ? `${name} is destroyed` : `${name} is deleted`);
    go("/volumes");
  };
  return html`<${Confirm} title=${`Delete ${name}?`} verb="Delete" mustType=${name}
    act=${act} onDone=${onDone} onClose=${onClose}>
    <p>${
      isForGood
        ? `Its ${sizeText(usedBytes)} of data are destroyed at once and for good.`
        : `Its ${sizeText(usedBytes)} of data can be restored for a day. Then their space becomes free.`
    }</p>
    ${
      hosts > 0 &&
      notice(
        "warning",
        html`<b>${counted(hosts, "host")} ${hosts === 1 ? "uses" : "use"} it now</b> and
        will lose the disk. Unmount it there first.`,
      )
    }
    <label class="check"><input type="checkbox" name="now" checked=${isForGood}
      onChange=${() => setForGood(!isForGood)} /><span>Destroy the data at once</span></label>
    <label class="check"><input type="checkbox" name="keepSnapshots" checked=${keepSnapshots}
      onChange=${() => setKeeping(!keepSnapshots)} />
      <span>Keep its snapshots<small>Otherwise they are destroyed with it.</small></span></label>
  <//>`;
}
