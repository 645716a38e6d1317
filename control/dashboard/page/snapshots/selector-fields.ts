import { useId } from "preact/hooks";
import type { Schedule } from "../../../api/resources/snapshot-resources.ts";
import { usePage } from "../frame/page-context.ts";
import { html, typed } from "../parts/html.ts";
import { Menu } from "../parts/menu.ts";
import { problemMark } from "../parts/problems.ts";
import { capital, counted, firstOf } from "../text/words.ts";
import { type Keep, keepPeriods, type Selector } from "./keep-rules.ts";

/** What the schedules of snapshots and of backups share: selectors, and retention. */

const namesMax = 4;

const conditions = [
  ["project", "of project"],
  ["label", "with label"],
  ["exceptLabel", "without label"],
] as const;

export function selectorText(selector: Selector): string {
  const parts = conditions.flatMap(([key, words]) => (selector[key] ? [words, selector[key]] : []));
  return ["All volumes", ...parts].join(" ");
}

interface SelectorFieldsProps {
  readonly selector: Selector;
  /** Project and label identify a schedule, so those of an existing one cannot be edited. */
  readonly isNew: boolean;
  /** Gets only the condition that was edited. */
  readonly onChange: (edited: Selector) => void;
}

export function SelectorFields({ selector, isNew, onChange }: SelectorFieldsProps) {
  const { session } = usePage();
  const id = useId();
  const offered = conditions.filter(([key]) => key !== "project" || session.project === undefined);
  return html`<fieldset><legend>All volumes, also later ones</legend>
    <div class="counts">${offered.map(
      ([key, words]) => html`<label>${capital(words)}
        <input class="field" autocomplete="off" spellcheck=${false} aria-describedby=${id}
          value=${selector[key] ?? ""} disabled=${!isNew && key !== "exceptLabel"}
          onInput=${(event: Event) => onChange({ [key]: typed(event) || undefined })} /></label>`,
    )}</div>
    <p class="hint" id=${id}>Each condition is optional. A label is KEY=VALUE, or KEY for any value.</p></fieldset>`;
}

/** A field for each period. A count of 0 takes the period out of the rule. */
export function keepFields(keep: Keep, onChange: (keep: Keep) => void) {
  const onCount = (period: keyof Keep, text: string) => {
    const { [period]: _, ...others } = keep;
    onChange(Number(text) > 0 ? { ...others, [period]: Number(text) } : others);
  };
  return html`<div class="counts">${keepPeriods.map(
    (period) => html`<label>${capital(period)}
      <input class="field" type="number" min="0" max="512" value=${keep[period] ?? 0}
        onInput=${(event: Event) => onCount(period, typed(event))} /></label>`,
  )}</div>`;
}

/** Lists the schedules, if there are any. `onChange` is null for a viewer. */
export function selectorPanel<Row extends Schedule>(
  title: string,
  schedules: readonly Row[],
  describe: (schedule: Row) => string,
  onChange: ((schedule: Row) => void) | null,
) {
  const rows = schedules.map((schedule) => {
    const { selector, volumes } = schedule;
    const text = selector ? selectorText(selector) : firstOf(volumes, namesMax);
    const label = `More for ${selector ? "" : "the schedule of "}${text}`;
    const items = [{ text: "Change schedule", act: () => onChange!(schedule) }];
    const change = html`<${Menu} isSmall label=${label} items=${items} />`;
    return html`<tr><th scope="row">${text}${selector && html`<small>${counted(volumes.length, "volume")} now</small>`}</th>
      <td>${describe(schedule)}${problemMark(schedule)}</td><td>${onChange !== null && change}</td></tr>`;
  });
  if (rows.length === 0) return null;
  return html`<section class="panel"><header><h2>${title}</h2></header>
    <table class="table repositories">
      <thead><tr><th scope="col">Covers</th><th scope="col">Schedule</th><td></td></tr></thead>
      <tbody>${rows}</tbody></table></section>`;
}
