import { useState } from "preact/hooks";
import type { Volume } from "../../../api/resources/cluster-resources.ts";
import { change } from "../cluster/api.ts";
import { usePage } from "../frame/page-context.ts";
import { Confirm } from "../parts/dialog.ts";
import { html } from "../parts/html.ts";
import { notice } from "../parts/notice.ts";
import { SizeField, sizeBytesOf, sizeInput } from "../parts/size-field.ts";
import { sizeText } from "../text/size.ts";

interface VolumeDialogProps {
  readonly volume: Volume;
  readonly onClose: () => void;
}

export function ResizeVolume({ volume, onClose }: VolumeDialogProps) {
  const { say } = usePage();
  const { name, sizeBytes, connected } = volume;
  const [input, setInput] = useState(sizeInput(sizeBytes));
  const [acceptLoss, setAcceptLoss] = useState(false);
  const wanted = sizeBytesOf(input);
  const isSmaller = wanted !== null && wanted < sizeBytes;
  const act = change("POST /v1/volumes/{name}/resize", {
    name,
    sizeBytes: wanted ?? 0,
    ...(isSmaller && { shrink: true, force: connected.length > 0, acceptLoss }),
  });
  const onDone = () => {
    say(`${name} has ${sizeText(wanted!)} now`);
    onClose();
  };
  return html`<${Confirm} title=${`Change the size of ${name}`} verb=${isSmaller ? "Shrink" : "Change size"}
    isDanger=${isSmaller} ...${isSmaller ? { mustType: name } : {}} act=${act} onDone=${onDone} onClose=${onClose}>
    <${SizeField} input=${input} onInput=${setInput} />
    ${
      isSmaller
        ? notice(
            "critical",
            html`<b>All data beyond ${sizeText(wanted)} is lost for good.</b> First shrink the file
              system on it${connected.length > 0 && ", and disconnect its hosts"}.`,
          )
        : html`<p class="soft">Hosts see the new size when they rescan. Then grow the file system.</p>`
    }
    ${
      isSmaller &&
      html`<label class="check"><input type="checkbox" name="acceptLoss" data-label="Accept loss" checked=${acceptLoss}
        onChange=${() => setAcceptLoss(!acceptLoss)} />Accept loss, if a partition or its table reaches further</label>`
    }
  <//>`;
}
