import type { Traffic } from "../../../api/resources/cluster-resources.ts";
import type { Lines } from "../cluster/history.ts";
import { megabytes, milliseconds, type Quantity } from "../text/size.ts";
import type { ChartLine } from "./chart.ts";
import { html } from "./html.ts";

/** Formats read rate, write rate and response time for numbers and charts. */

interface TrafficLine {
  readonly label: string;
  readonly now: Quantity;
  /** Null until the history has loaded. */
  readonly line: ChartLine | null;
}

const inMegabytes = (value: number) => `${megabytes(value)} MB/s`;
const inMilliseconds = (value: number) => `${milliseconds(value)} ms`;

export function trafficLines(traffic: Traffic, lines: Lines | null): TrafficLine[] {
  const rate = (label: string, value: number, values: readonly number[] | undefined) => ({
    label,
    now: { value: megabytes(value), unit: "MB/s" },
    line: values === undefined ? null : { label, values, textOf: inMegabytes, topMin: 1e6 },
  });
  const { responseMs } = traffic;
  const label = "Response time";
  return [
    rate("Reading", traffic.readBytesPerSecond, lines?.reading),
    rate("Writing", traffic.writeBytesPerSecond, lines?.writing),
    {
      label,
      now: { value: milliseconds(responseMs), unit: responseMs === undefined ? "" : "ms" },
      line: lines && { label, values: lines.responding, textOf: inMilliseconds, topMin: 1 },
    },
  ];
}

export function bigNumber(label: string, value: string, unit: string) {
  return html`<p class="number">${label}<b>${value}<small>${unit}</small></b></p>`;
}
