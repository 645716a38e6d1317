import { useState } from "preact/hooks";
import type { Traffic } from "../../../api/resources/cluster-resources.ts";
import { type Period, periods } from "../../../history/steps.ts";
import { useHistory } from "../cluster/history.ts";
import { usePage } from "../frame/page-context.ts";
import { fullChart, type Mark } from "../parts/chart.ts";
import { html } from "../parts/html.ts";
import { bigNumber, missingText, trafficLines } from "../parts/traffic.ts";
import { capital } from "../text/words.ts";
import { BusyTables, type Interval } from "./busy-tables.ts";

/**
 * The present traffic and its charts, of all volumes or of one, and below them who causes it. A
 * volume's page shows that only on request, since rows that come and go would move the rest.
 */
export function TrafficPanel({ traffic, volume }: { traffic: Traffic; volume?: string }) {
  const { live, now } = usePage();
  const [period, setPeriod] = useState<Period>("hour");
  const [mark, setMark] = useState<Mark>(null);
  const [chosen, choose] = useState<Interval | null>(null);
  const history = useHistory(volume, period, live.at);
  const chooseStep = (at: number) => {
    const stepMs = history!.everySeconds * 1000;
    const sinceMs = Date.parse(history!.since) + at * stepMs;
    choose({
      since: new Date(sinceMs).toISOString(),
      until: new Date(sinceMs + stepMs).toISOString(),
    });
  };
  const show = (shown: Period) => {
    setPeriod(shown);
    choose(null);
  };
  const axis = history && { ...history, now, mark, setMark, chosen: chosen?.since, chooseStep };
  return html`<section class="panel" aria-label="Traffic">
    <header><h2>Traffic</h2>
      <div class="choice" role="group" aria-label="Period">${periods.map(
        (it) =>
          html`<button aria-pressed=${it === period} onClick=${() => show(it)}>${capital(it)}</button>`,
      )}</div></header>
    <div class="numbers charts">
      ${trafficLines(traffic, history, period).map(
        ({ label, now, line }) =>
          html`<div>${bigNumber(label, now.value, now.unit)}${fullChart(line, axis)}</div>`,
      )}
    </div>
    ${history?.missingBricks.length ? html`<footer>${missingText(history.missingBricks)}</footer>` : null}
  </section>
  ${(volume === undefined || chosen !== null) && html`<${BusyTables} volume=${volume} chosen=${chosen} choose=${choose} period=${period} history=${history} />`}`;
}
