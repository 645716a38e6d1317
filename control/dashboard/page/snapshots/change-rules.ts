import { useId, useState } from "preact/hooks";
import type { Journal, Schedule } from "../../../api/resources/snapshot-resources.ts";
import { change } from "../cluster/api.ts";
import { usePage } from "../frame/page-context.ts";
import { Confirm } from "../parts/dialog.ts";
import { html, typed } from "../parts/html.ts";
import { listed } from "../text/words.ts";
import { CalendarFields } from "./calendar-fields.ts";
import { type Keep, keepText, usualKeep } from "./keep-rules.ts";
import { keepFields } from "./selector-fields.ts";
import { type Timing, timingFields } from "./timing.ts";

const windows: readonly (readonly [hours: number, text: string])[] = [
  [0, "Off"],
  [6, "6 hours"],
  [24, "1 day"],
  [48, "2 days"],
  [168, "1 week"],
];

interface ChangeRulesProps {
  readonly volume: string;
  readonly schedule: Schedule | null;
  readonly journal: Journal | null;
  readonly onClose: () => void;
}

/** Edits a volume's snapshot schedule and the retention of its journal. */
export function ChangeRules({ volume, schedule, journal, onClose }: ChangeRulesProps) {
  const { say } = usePage();
  // What the user has not edited stays undefined, and so is not sent.
  const [editedKeep, setKeep] = useState<Keep>();
  const [editedHours, setHours] = useState<number>();
  const [editedTiming, setTiming] = useState<Timing>();
  const timing = editedTiming ?? schedule ?? {};
  const keep = editedKeep ?? schedule?.keep ?? {};
  const hours = editedHours ?? (journal?.windowSeconds ?? 0) / 3600;
  const isKept = Object.keys(keep).length > 0;
  const id = useId();
  const volumes = schedule?.volumes ?? [volume];
  const window = { windowSeconds: Math.round(hours * 3600), everySeconds: journal?.everySeconds };
  const request = {
    name: volume,
    ...(editedKeep && { keep: isKept ? keep : null }),
    ...(editedTiming && isKept && { keep, calendar: null, ...timingFields(timing) }),
    ...(editedHours !== undefined && { journal: hours === 0 ? null : window }),
  };
  const onDone = () => {
    say(`The retention of ${volume} is saved`);
    onClose();
  };
  const isOffered = windows.some(([count]) => count === hours);
  const choices = isOffered ? windows : [...windows, [hours, `${hours} hours`] as const];
  return html`<${Confirm} title=${`Retention of ${volume}`} verb="Save" isDanger=${false}
    act=${change("POST /v1/volumes/{name}/retention", request)} onDone=${onDone} onClose=${onClose}>
    <fieldset><legend>Snapshots on a schedule</legend>
      ${keepFields(keep, setKeep)}
      ${
        !isKept &&
        html`<p class="hint">It has no schedule of its own. <button type="button" class="button small"
        onClick=${() => setKeep(usualKeep)}>${keepText(usualKeep)}</button></p>`
      }
      <p class="hint">How many to keep of each. Those that you take yourself stay until you delete them.</p>
      ${volumes.length > 1 && html`<p class="hint">This applies to ${listed(volumes)}, which share their snapshots.</p>`}
    </fieldset>
    ${isKept && html`<${CalendarFields} timing=${timing} onChange=${setTiming} otherwise="Empty: as often as the retention needs." />`}
    <div><label for=${id}>Journal of recovery points</label>
      <select id=${id} class="field" onChange=${(event: Event) => setHours(Number(typed(event)))}>
        ${choices.map(([count, text]) => html`<option value=${count} selected=${count === hours}>${text}</option>`)}
      </select>
      <p class="hint">Lets you go back to just before a mistake. Data that is overwritten takes space for this long.</p></div>
  <//>`;
}
