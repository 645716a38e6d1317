import { useState } from "preact/hooks";
import type { Schedule } from "../../../api/resources/snapshot-resources.ts";
import { change } from "../cluster/api.ts";
import { useList, versionOf } from "../cluster/list.ts";
import { usePage } from "../frame/page-context.ts";
import { Confirm } from "../parts/dialog.ts";
import { html } from "../parts/html.ts";
import { notice } from "../parts/notice.ts";
import { CalendarFields } from "./calendar-fields.ts";
import { isSameSelector, type Keep, type Selector, scheduleText, usualKeep } from "./keep-rules.ts";
import { keepFields, SelectorFields, selectorPanel, selectorText } from "./selector-fields.ts";
import { type Timing, timingFields } from "./timing.ts";

/** Lists and edits the snapshot schedules for a project, a label or all volumes. */
export function SnapshotSchedules() {
  const { live, mayChange, now } = usePage();
  const [asked, ask] = useState<Schedule | "new" | null>(null);
  const schedules = useList("GET /v1/schedules", {}, versionOf(live));
  if (schedules?.ok !== true) return null;
  // A schedule that names its volumes is on their pages.
  const selecting = schedules.value.filter(({ selector }) => selector !== undefined);
  const describe = (schedule: Schedule) => scheduleText(schedule, now);
  return html`${selectorPanel("Snapshot schedules", selecting, describe, mayChange ? ask : null)}
    ${mayChange && html`<p><button class="button small" onClick=${() => ask("new")}>Schedule snapshots</button></p>`}
    ${asked !== null && html`<${Edit} schedule=${asked === "new" ? null : asked} planned=${schedules.value} onClose=${() => ask(null)} />`}`;
}

interface EditProps {
  readonly schedule: Schedule | null;
  readonly planned: readonly Schedule[];
  readonly onClose: () => void;
}

/** A value that the user has not edited is that of the schedule which saving would change. */
function Edit({ schedule, planned, onClose }: EditProps) {
  const { say, session } = usePage();
  const [edited, setEdited] = useState<Selector>(
    schedule?.selector ?? { project: session.project },
  );
  const [editedKeep, setKeep] = useState<Keep>();
  const [editedTiming, setTiming] = useState<Timing>();
  const present = planned.find(({ selector }) => isSameSelector(edited, selector));
  const selector = { ...present?.selector, ...edited };
  const keep = editedKeep ?? present?.keep ?? usualKeep;
  const timing = editedTiming ?? present ?? {};
  const isKept = Object.keys(keep).length > 0;
  const removal = { selector: { ...selector, exceptLabel: undefined } };
  const onDone = () => {
    say(`${selectorText(selector)}: ${isKept ? "scheduled" : "schedule removed"}`);
    onClose();
  };
  return html`<${Confirm} title="Schedule snapshots" verb="Save" isDanger=${false}
    act=${change("POST /v1/schedules", isKept ? { selector, keep, ...timingFields(timing) } : removal)} onDone=${onDone} onClose=${onClose}>
    <${SelectorFields} selector=${selector} isNew=${schedule === null}
      onChange=${(more: Selector) => setEdited({ ...edited, ...more })} />
    <fieldset><legend>Retention: how many snapshots to keep</legend>
      ${keepFields(keep, setKeep)}
      <p class="hint">With 0 everywhere, the schedule is removed, and its snapshots stay.</p></fieldset>
    ${isKept && html`<${CalendarFields} timing=${timing} onChange=${setTiming} otherwise="Empty: as often as the retention needs." />`}
    ${schedule === null && present && notice("plain", "These volumes have a schedule already. Saving changes that one.")}
  <//>`;
}
