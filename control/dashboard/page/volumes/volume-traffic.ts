import { useState } from "preact/hooks";
import type { Volume } from "../../../api/resources/cluster-resources.ts";
import { shownSeconds, useHistory } from "../cluster/history.ts";
import { usePage } from "../frame/page-context.ts";
import { fullChart, type Mark } from "../parts/chart.ts";
import { html } from "../parts/html.ts";
import { bigNumber, trafficLines } from "../parts/traffic.ts";

/** Shows a volume's current traffic, with charts of the last 15 minutes. */
export function VolumeTraffic({ volume }: { volume: Volume }) {
  const { live } = usePage();
  const [mark, setMark] = useState<Mark>(null);
  const lines = useHistory(volume.name, volume.traffic, live.at);
  const times = { untilMs: lines?.untilMs ?? 0, spanMs: shownSeconds * 1000, mark };
  return html`<section class="panel numbers charts" aria-label="Traffic">
    ${trafficLines(volume.traffic, lines).map(
      ({ label, now, line }) =>
        html`<div>${bigNumber(label, now.value, now.unit)}${fullChart(line, times, setMark)}</div>`,
    )}
  </section>`;
}
