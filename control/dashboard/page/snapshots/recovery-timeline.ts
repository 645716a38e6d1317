import { useState } from "preact/hooks";
import type { Volume } from "../../../api/resources/cluster-resources.ts";
import { usePage } from "../frame/page-context.ts";
import { html, typed } from "../parts/html.ts";
import { dayText, momentText, spanText } from "../text/date-time.ts";
import type { PastVerb } from "./past-question.ts";
import {
  journalStart,
  newestSnapshot,
  type Past,
  type RecoveryPoint,
  recoveryPointAt,
  recoveryPointBeside,
  recoveryPointNear,
} from "./recovery-points.ts";

const dayMs = 24 * 3_600_000;
const spans = [
  { text: "2 days", ms: 2 * dayMs },
  { text: "Week", ms: 7 * dayMs },
  { text: "Month", ms: 30 * dayMs },
] as const;
/** One step of the slider is a minute. */
const unitMs = 60_000;
const labelsMax = 7;

interface TimeTravelProps {
  readonly volume: Volume;
  readonly past: Past;
  readonly ask: (verb: PastVerb, recoveryPoint: RecoveryPoint) => void;
}

/** A timeline with a slider that selects a snapshot or a recovery point in the journal. */
export function RecoveryTimeline({ volume, past, ask }: TimeTravelProps) {
  const { now, mayChange } = usePage();
  const [span, setSpan] = useState<number>(spans[1].ms);
  const [chosen, setChosen] = useState<RecoveryPoint | null>(null);
  /** A typed time that lies before all recovery points. */
  const [missedMs, setMissed] = useState<number | null>(null);
  const choose = (point: RecoveryPoint | null) => {
    setChosen(point);
    setMissed(null);
  };
  const end = now.getTime();
  const recoveryPoint =
    chosen ?? newestSnapshot(past) ?? recoveryPointNear(past, end - 10 * unitMs);
  if (recoveryPoint === null) return null;
  const placeOf = (ms: number) => `${Math.min(100, Math.max(0, 100 * (1 - (end - ms) / span)))}%`;
  const text = momentText(new Date(recoveryPoint.ms), now);
  const onKeyDown = (event: KeyboardEvent) => {
    const isBack = event.key === "ArrowLeft" || event.key === "ArrowDown";
    if (!isBack && event.key !== "ArrowRight" && event.key !== "ArrowUp") return;
    event.preventDefault();
    choose(recoveryPointBeside(past, recoveryPoint.ms, isBack ? -1 : 1, end) ?? recoveryPoint);
  };
  const onInput = (event: Event) =>
    choose(recoveryPointNear(past, end - span + Number(typed(event)) * unitMs));
  const onTyped = (ms: number) => {
    const found = recoveryPointAt(past, Math.min(end, ms));
    if (found === null) return setMissed(ms);
    choose(found);
    setSpan((spans.find(({ ms }) => end - found.ms < ms) ?? spans.at(-1)!).ms);
  };
  const start = journalStart(past);
  const shown = past.snapshots.filter(({ takenAt }) => end - Date.parse(takenAt) < span);
  return html`<section class="panel">
    <header><h2>Point-in-time recovery</h2>
      <${ExactTime} onTyped=${onTyped} />
      <div class="choice" role="group" aria-label="Range">${spans.map(
        ({ text: name, ms }) =>
          html`<button aria-pressed=${ms === span} onClick=${() => setSpan(ms)}>${name}</button>`,
      )}</div></header>
    <div class="timeline">
      ${start !== null && html`<i class="any" style=${{ left: placeOf(start) }}><small>Journal</small></i>`}
      ${shown.map(({ id, takenAt, scheduled }) => {
        const style = { left: placeOf(Date.parse(takenAt)) };
        return html`<i key=${id} class=${scheduled ? "snapshot" : "snapshot taken"} style=${style}></i>`;
      })}
      ${daysIn(end - span, end).map(
        (ms) =>
          html`<small class="day" style=${{ left: placeOf(ms) }}>${dayText(new Date(ms), now)}</small>`,
      )}
      <input type="range" aria-label="Recovery point" aria-valuetext=${text} min="0" max=${span / unitMs}
        value=${(recoveryPoint.ms - end + span) / unitMs} onInput=${onInput} onKeyDown=${onKeyDown} />
      ${missedMs === null && html`<i class="chosen" style=${{ left: placeOf(recoveryPoint.ms) }}></i>`}
    </div>
    <footer class="recovery-point">
      <span aria-live="polite">${
        missedMs === null
          ? html`<b>${text}</b> <small>${originOf(recoveryPoint)}, ${spanText((end - recoveryPoint.ms) / 1000)} ago</small>`
          : `There is no snapshot or recovery point from ${momentText(new Date(missedMs), now)} or before.`
      }</span>
      ${
        mayChange &&
        missedMs === null &&
        html`<span class="actions">
          <button class="button danger" onClick=${() => ask("rollback", recoveryPoint)}>Roll back ${volume.name}</button>
          <button class="button" onClick=${() => ask("clone", recoveryPoint)}>Clone</button></span>`
      }
    </footer>
  </section>`;
}

/** A field for typing a time to the second. */
function ExactTime({ onTyped }: { onTyped: (ms: number) => void }) {
  const [text, setText] = useState("");
  const onSubmit = (event: SubmitEvent) => {
    event.preventDefault();
    onTyped(Date.parse(text));
  };
  return html`<form class="when" onSubmit=${onSubmit}>
    <input class="field" type="datetime-local" step="1" required aria-label="Exact time" value=${text}
      onInput=${(event: Event) => setText(typed(event))} />
    <button class="button small">Go to</button></form>`;
}

function originOf({ snapshot }: RecoveryPoint): string {
  if (snapshot === null) return "From the journal";
  return snapshot.scheduled ? "Scheduled snapshot" : `Snapshot ${snapshot.name}`;
}

/** The midnights between two times, thinned out to at most `labelsMax`. */
function daysIn(startMs: number, endMs: number): number[] {
  const first = new Date(startMs).setHours(24, 0, 0, 0);
  const count = Math.ceil((endMs - first) / dayMs);
  const step = Math.ceil(count / labelsMax);
  return Array.from({ length: count }, (_, at) => first + at * dayMs).filter(
    (_, at) => at % step === 0,
  );
}
