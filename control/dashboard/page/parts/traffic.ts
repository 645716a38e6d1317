import type { Traffic } from "../../../api/resources/cluster-resources.ts";
import type { History } from "../../../api/resources/traffic-resources.ts";
import type { Period } from "../../../history/steps.ts";
import { megabytes, milliseconds, type Quantity } from "../text/size.ts";
import type { ChartLine } from "./chart.ts";
import { html } from "./html.ts";

/** Formats IOPS, read rate, write rate and response time for numbers and charts. */

interface TrafficLine {
  readonly label: string;
  readonly now: Quantity;
  /** Null until the history has loaded. */
  readonly line: ChartLine | null;
}

const inMegabytes = (value: number) => `${megabytes(value)} MB/s`;
const inMilliseconds = (value: number) => `${milliseconds(value)} ms`;

export function iopsText(iops: number): string {
  return iops.toLocaleString("en", { maximumFractionDigits: iops < 10 ? 1 : 0 });
}

/** The line of IOPS comes first. */
export function trafficLines(traffic: Traffic, history: History | null, period: Period) {
  const lineOf = (
    label: string,
    now: Quantity,
    values: readonly number[] | undefined,
    scale: Pick<ChartLine, "textOf" | "topMin">,
  ): TrafficLine => {
    const line = values && { label: `${label} in the last ${period}`, values, ...scale };
    return { label, now, line: line ?? null };
  };
  const rate = (label: string, value: number, values: readonly number[] | undefined) =>
    lineOf(label, { value: megabytes(value), unit: "MB/s" }, values, {
      textOf: inMegabytes,
      topMin: 1e6,
    });
  const { responseMs, readsPerSecond, writesPerSecond } = traffic;
  const iops = { value: iopsText(readsPerSecond + writesPerSecond), unit: "" };
  const response = { value: milliseconds(responseMs), unit: responseMs === undefined ? "" : "ms" };
  return [
    lineOf("IOPS", iops, history?.commandsPerSecond, { textOf: iopsText, topMin: 10 }),
    rate("Reading", traffic.readBytesPerSecond, history?.readBytesPerSecond),
    rate("Writing", traffic.writeBytesPerSecond, history?.writeBytesPerSecond),
    lineOf("Response time", response, history?.responseMs, { textOf: inMilliseconds, topMin: 1 }),
  ];
}

export function missingText(bricks: readonly number[]): string {
  const names = `brick${bricks.length === 1 ? "" : "s"} ${bricks.join(", ")}`;
  return `There are no figures from ${names} (down, starting or not upgraded), so some traffic may be missing.`;
}

export function bigNumber(label: string, value: string, unit: string) {
  return html`<p class="number">${label}<b>${value}<small>${unit}</small></b></p>`;
}
