import { useId } from "preact/hooks";
import { html, typed } from "../parts/html.ts";
import { ownTimeZone, type Timing } from "./timing.ts";

const suggestions = [
  "daily at 02:00",
  "weekdays at 22:00",
  "Sunday at 03:30",
  "monthly on day 1 at 04:00",
];

interface CalendarFieldsProps {
  readonly timing: Timing;
  /** What an empty field means. Absent if it must be filled in. */
  readonly otherwise?: string;
  readonly onChange: (timing: Timing) => void;
}

/** The days and times at which a schedule runs. The API reads the text, and says what is wrong. */
export function CalendarFields({ timing, otherwise, onChange }: CalendarFieldsProps) {
  const id = useId();
  const { calendar = "", timeZone = ownTimeZone } = timing;
  const field = (label: string, key: keyof Timing, value: string, choices: readonly string[]) =>
    html`<div><label for=${id + key}>${label}</label>
      <input id=${id + key} name=${key} class="field" autocomplete="off" spellcheck=${false} value=${value}
        list=${`${id}${key}-choices`} aria-describedby=${id} required=${otherwise === undefined}
        onInput=${(event: Event) => onChange({ calendar, timeZone, [key]: typed(event) })} />
      <datalist id=${`${id}${key}-choices`}>${choices.map((choice) => html`<option value=${choice} />`)}</datalist>
      ${key === "calendar" && html`<p class="hint" id=${id}>Days and times, such as “daily at 02:00” or “Mon-Fri at 08:00, 18:00”. ${otherwise}</p>`}</div>`;
  return html`${field("Run at", "calendar", calendar, suggestions)}
    ${calendar !== "" && field("Time zone", "timeZone", timeZone, ["UTC", ...Intl.supportedValuesOf("timeZone")])}`;
}
