import { useId, useState } from "preact/hooks";
import type { Volume } from "../../../api/resources/cluster-resources.ts";
import { api } from "../cluster/api.ts";
import { usePage } from "../frame/page-context.ts";
import { Confirm } from "../parts/dialog.ts";
import { html, typed } from "../parts/html.ts";
import { bytesOf, sizeText } from "../text/size.ts";

/** Sets or lifts the volume's limits on IOPS and bandwidth. */
export function LimitVolume({ volume, onClose }: { volume: Volume; onClose: () => void }) {
  const { say } = usePage();
  const { name, limits: { iops: oldIops = 0, bytesPerSecond: oldBytes = 0 } = {} } = volume;
  const id = useId();
  const [iops, setIops] = useState(`${oldIops || ""}`);
  const [mebibytes, setMebibytes] = useState(`${oldBytes / bytesOf("MiB") || ""}`);
  const bytesPerSecond = Math.round(Number(mebibytes) * bytesOf("MiB"));
  const act = () =>
    api("POST /v1/volumes/{name}/limit", { name, iops: Number(iops), bytesPerSecond });
  const onDone = () => {
    say(`The limits of ${name} are changed`);
    onClose();
  };
  return html`<${Confirm} title=${`Limits of ${name}`} verb="Change" act=${act} onDone=${onDone}
    onClose=${onClose}>
    <label for=${id}>IOPS</label>
    <input id=${id} class="field" type="number" min="100" placeholder="No limit" value=${iops}
      onInput=${(event: Event) => setIops(typed(event))} />
    <label for=${`${id}-bandwidth`}>Bandwidth in MiB/s</label>
    <input id=${`${id}-bandwidth`} class="field" type="number" min="8" step="any"
      placeholder="No limit" value=${mebibytes}
      onInput=${(event: Event) => setMebibytes(typed(event))} />
    <p class="soft">The limits hold for all hosts together. Commands above them wait.</p>
  <//>`;
}

/** Describes limits, as in "2000 IOPS, 50 MiB/s". */
export function limitWords({ iops, bytesPerSecond }: NonNullable<Volume["limits"]>): string {
  const parts = [iops && `${iops} IOPS`, bytesPerSecond && `${sizeText(bytesPerSecond)}/s`];
  return parts.filter(Boolean).join(", ");
}
