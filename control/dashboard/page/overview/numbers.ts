import type { Overview } from "../../../api/resources/cluster-resources.ts";
import { useHistory } from "../cluster/history.ts";
import { sparkline } from "../parts/chart.ts";
import { gauge } from "../parts/gauge.ts";
import { html } from "../parts/html.ts";
import { bigNumber, trafficLines } from "../parts/traffic.ts";
import { partText, size } from "../text/size.ts";
import { counted } from "../text/words.ts";

/** Shows the free space, and the total traffic of all volumes. */
export function Numbers({ overview, at }: { overview: Overview; at: string }) {
  const { space, traffic } = overview;
  const lines = useHistory(null, traffic, at);
  const writable = size(space.writableBytes);
  return html`<section class="panel numbers" aria-label="Space and traffic">
    <div>
      ${bigNumber("Free space for", writable.value, `${writable.unit} more data`)}
      ${gauge(space.usedBytes, space.capacityBytes, "large")}
      <p class="faint">${partText(space.freeBytes, space.capacityBytes)} free, at ${counted(space.copies, "copy").replace("copys", "copies")}</p>
    </div>
    ${trafficLines(traffic, lines).map(
      ({ now, line, label }) =>
        html`<div>${bigNumber(label, now.value, now.unit)}${sparkline(line)}</div>`,
    )}
  </section>`;
}
