import { useState } from "preact/hooks";
import type { Schedule } from "../../../api/resources/snapshot-resources.ts";
import { api } from "../cluster/api.ts";
import { useList } from "../cluster/list.ts";
import { usePage } from "../frame/page-context.ts";
import { Confirm } from "../parts/dialog.ts";
import { html } from "../parts/html.ts";
import { keepText, usualKeep } from "./keep-rules.ts";
import { keepFields, SelectorFields, selectorPanel, selectorText } from "./selector-fields.ts";

const periods = ["hourly", "daily", "weekly", "monthly", "yearly"] as const;

/** Lists and edits the snapshot schedules for a project, a label or all volumes. */
export function SnapshotSchedules() {
  const { live, mayChange } = usePage();
  const [asked, ask] = useState<Schedule | "new" | null>(null);
  const schedules = useList("GET /v1/schedules", {}, `${live.overview.events[0]?.sequence}`);
  if (schedules?.ok !== true) return null;
  const describe = ({ keep }: Schedule) => keepText(keep);
  return html`${selectorPanel("Snapshot schedules", schedules.value, describe, mayChange ? ask : null)}
    ${mayChange && html`<p><button class="button small" onClick=${() => ask("new")}>Schedule snapshots</button></p>`}
    ${asked !== null && html`<${Edit} schedule=${asked === "new" ? null : asked} onClose=${() => ask(null)} />`}`;
}

function Edit({ schedule, onClose }: { schedule: Schedule | null; onClose: () => void }) {
  const { say } = usePage();
  const [selector, setSelector] = useState(schedule?.selector ?? {});
  const [keep, setKeep] = useState(schedule?.keep ?? usualKeep);
  const isKept = Object.keys(keep).length > 0;
  const removal = { selector: { ...selector, exceptLabel: undefined } };
  const onDone = () => {
    say(`${selectorText(selector)}: ${isKept ? "scheduled" : "schedule removed"}`);
    onClose();
  };
  return html`<${Confirm} title="Schedule snapshots" verb="Save" isDanger=${false}
    act=${() => api("POST /v1/schedules", isKept ? { selector, keep } : removal)} onDone=${onDone} onClose=${onClose}>
    <${SelectorFields} selector=${selector} isNew=${schedule === null} onChange=${setSelector} />
    <fieldset><legend>Retention: how many snapshots to keep</legend>
      ${keepFields(periods, keep, setKeep)}
      <p class="hint">With 0 everywhere, the schedule is removed, and its snapshots stay.</p></fieldset>
  <//>`;
}
