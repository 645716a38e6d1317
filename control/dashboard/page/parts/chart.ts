import type { History } from "../../../api/resources/traffic-resources.ts";
import { clockText, dayText, sinceText } from "../text/date-time.ts";
import { html } from "./html.ts";

/** One data series of a chart, oldest value first. */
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
  const spoken = `${label}: at most ${highest}`;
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

/** The time axis and the cursor, which a group of charts shares. */
interface Axis extends Pick<History, "since" | "everySeconds"> {
  readonly now: Date;
  readonly mark: Mark;
  /** The start of the step that was clicked. */
  readonly chosen: string | undefined;
  setMark(mark: Mark): void;
  chooseStep(at: number): void;
}

const keySteps: Readonly<Record<string, number>> = { ArrowLeft: -1, ArrowRight: 1 };

/** A chart with a scale and a time axis. A click or the arrow keys choose a step. */
export function fullChart(line: ChartLine | null, axis: Axis | null) {
  if (line === null || axis === null)
    return html`<div class="chart full"></div><div class="times">${"\u00a0"}</div>`;
  const { label, values, textOf, topMin } = line;
  const { now, mark, setMark, chooseStep } = axis;
  const [sinceMs, stepMs] = [Date.parse(axis.since), axis.everySeconds * 1000];
  const last = values.length - 1;
  const stepAt = (part: number) => Math.min(last, Math.max(0, Math.round(part * last)));
  const timeOf = (at: number) => new Date(sinceMs + at * stepMs);
  const partOf = (event: MouseEvent) => {
    const box = (event.currentTarget as Element).getBoundingClientRect();
    return Math.min(1, Math.max(0, (event.clientX - box.left) / box.width));
  };
  const chosen = axis.chosen && stepAt((Date.parse(axis.chosen) - sinceMs) / stepMs / last);
  const focused = typeof chosen === "number" ? chosen : last;
  const onKeyDown = ({ key }: KeyboardEvent) => {
    if (key in keySteps) chooseStep(stepAt((focused + keySteps[key]!) / last));
  };
  const tickText = (at: Date) => (last * stepMs > 86_400_000 ? dayText(at, now) : clockText(at));
  return html`
    <div class="chart full" tabindex="0" role="slider" aria-label=${label}
      aria-valuemin="0" aria-valuemax=${last} aria-valuenow=${focused}
      aria-valuetext=${`${sinceText(timeOf(focused), now)}: ${textOf(values[focused]!)}`}
      onPointerMove=${(event: PointerEvent) => setMark(partOf(event))}
      onPointerLeave=${() => setMark(null)} onKeyDown=${onKeyDown}
      onClick=${(event: MouseEvent) => chooseStep(stepAt(mark ?? partOf(event)))}>
      <span class="scale">${textOf(scaleTop(values, topMin))}</span>
      ${drawn(line)}
      ${typeof chosen === "number" && html`<div class="mark chosen" style=${{ left: `${(chosen / last) * 100}%` }}></div>`}
      ${
        mark !== null &&
        html`<div class="mark" style=${{ left: `${mark * 100}%` }}>
          <span class=${mark > 0.5 ? "left" : ""}
            >${textOf(values[stepAt(mark)]!)} <small>${sinceText(timeOf(stepAt(mark)), now)}</small></span>
        </div>`
      }
    </div>
    <div class="times" aria-hidden="true">
      ${[0, 1 / 3, 2 / 3].map((part) => html`<span>${tickText(timeOf(stepAt(part)))}</span>`)}
      <span>Now</span>
    </div>`;
}
