import { useState } from "preact/hooks";
import type { Volume } from "../../../api/resources/cluster-resources.ts";
import { api } from "../cluster/api.ts";
import { usePage } from "../frame/page-context.ts";
import { Confirm } from "../parts/dialog.ts";
import { html } from "../parts/html.ts";
import { type Measure, NumberField, plainNumber, ratesIn } from "../parts/number-field.ts";
import { bytesOf, sizeText } from "../text/size.ts";

/** Sets or lifts the volume's limits on IOPS and bandwidth. */
export function LimitVolume({ volume, onClose }: { volume: Volume; onClose: () => void }) {
  const { say } = usePage();
  const { name, limits: before = {} } = volume;
  const [limits, setLimits] = useState(before);
  const { iops = 0, bytesPerSecond = 0 } = limits;
  const act = () => api("POST /v1/volumes/{name}/limit", { name, iops, bytesPerSecond });
  const field = (label: string, limit: keyof typeof limits, measure: Measure) =>
    html`<${NumberField} label=${label} name=${limit} measure=${measure} initial=${before[limit]}
      placeholder="No limit" onValue=${(value: number | null) => setLimits({ ...limits, [limit]: value ?? 0 })} />`;
  const onDone = () => {
    say(`The limits of ${name} are changed`);
    onClose();
  };
  return html`<${Confirm} title=${`Limits of ${name}`} verb="Change" act=${act} onDone=${onDone}
    onClose=${onClose}>
    ${field("IOPS", "iops", plainNumber)}
    ${field("Bandwidth in MiB/s", "bytesPerSecond", ratesIn(bytesOf("MiB")))}
    <p class="soft">The limits hold for all hosts together. Commands above them wait.</p>
  <//>`;
}

/** Describes limits, as in "2000 IOPS, 50 MiB/s". */
export function limitWords({ iops, bytesPerSecond }: NonNullable<Volume["limits"]>): string {
  const parts = [iops && `${iops} IOPS`, bytesPerSecond && `${sizeText(bytesPerSecond)}/s`];
  return parts.filter(Boolean).join(", ");
}
