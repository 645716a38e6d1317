import { clockText, secondText } from "../text/date-time.ts";
import { html } from "./html.ts";

/** One data series of a chart, covering the last 15 minutes. */
export interface ChartLine {
  readonly label: string;
  readonly values: readonly number[];
  /** Formats a value for display, such as "123 MB/s". */
  readonly textOf: (value: number) => string;
  /** The scale reaches at least this value, so that noise does not look like load. */
  readonly topMin: number;
}

/** The mouse position shared by a group of charts, from 0 (left) to 1; null if outside them. */
export type Mark = number | null;

const width = 300;
const height = 100;
const topSteps = [1, 1.5, 2, 3, 4, 5, 8, 10, 15] as const;

/** Returns the top of a chart's scale: a round number a little above the highest value. */
export function scaleTop(values: readonly number[], topMin: number): number {
  const highest = Math.max(topMin, ...values);
  const power = 10 ** Math.floor(Math.log10(highest));
  return power * topSteps.find((step) => step * power >= highest * 1.02)!;
}

function drawn(line: ChartLine) {
  const { label, values, textOf, topMin } = line;
  const top = scaleTop(values, topMin);
  const points = values.map((value, at) => {
    const x = (at / (values.length - 1)) * width;
    return `${x.toFixed(1)} ${(height - (value / top) * height).toFixed(1)}`;
  });
  const highest = textOf(Math.max(0, ...values));
  const spoken = `${label} in the last 15 minutes: at most ${highest}`;
  return html`<svg viewBox="0 0 ${width} ${height}" preserveAspectRatio="none"
    role="img" aria-label=${spoken}>
    <path class="area" d=${`M0 ${height}L${points.join("L")}L${width} ${height}Z`} />
    <path class="line" d=${`M${points.join("L")}`} />
  </svg>`;
}

/** A small chart without axes. */
export function sparkline(line: ChartLine | null) {
  return html`<div class="chart small">${line && drawn(line)}</div>`;
}

/** A chart with a scale and a time axis. `setMark` moves the cursor in all charts of its group. */
export function fullChart(
  line: ChartLine | null,
  { untilMs, spanMs, mark }: { untilMs: number; spanMs: number; mark: Mark },
  setMark: (mark: Mark) => void,
) {
  if (line === null)
    return html`<div class="chart full"></div><div class="times">${"\u00a0"}</div>`;
  const { values, textOf, topMin } = line;
  const at = mark === null ? 0 : Math.round(mark * (values.length - 1));
  const timeAt = (part: number) => new Date(untilMs - spanMs * (1 - part));
  const onMove = (event: PointerEvent) => {
    const box = (event.currentTarget as Element).getBoundingClientRect();
    setMark(Math.min(1, Math.max(0, (event.clientX - box.left) / box.width)));
  };
  return html`
    <div class="chart full" onPointerMove=${onMove} onPointerLeave=${() => setMark(null)}>
      <span class="scale">${textOf(scaleTop(values, topMin))}</span>
      ${drawn(line)}
      ${
        mark !== null &&
        html`<div class="mark" style=${{ left: `${mark * 100}%` }}>
          <span class=${mark > 0.5 ? "left" : ""}
            >${textOf(values[at]!)} <small>${secondText(timeAt(mark))}</small></span>
        </div>`
      }
    </div>
    <div class="times" aria-hidden="true">
      ${[0, 1 / 3, 2 / 3].map((part) => html`<span>${clockText(timeAt(part))}</span>`)}
      <span>Now</span>
    </div>`;
}
