import { useId, useState } from "preact/hooks";
import type { AdminReply } from "../../../api/api.ts";
import type { Journal, Schedule } from "../../../api/resources/snapshot-resources.ts";
import { api } from "../cluster/api.ts";
import { usePage } from "../frame/page-context.ts";
import { Confirm } from "../parts/dialog.ts";
import { html, typed } from "../parts/html.ts";
import { listed } from "../text/words.ts";
import { type Keep, usualKeep } from "./keep-rules.ts";
import { keepFields } from "./selector-fields.ts";

const offered = ["hourly", "daily", "weekly"] as const;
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
  const [keep, setKeep] = useState<Keep>(schedule?.keep ?? usualKeep);
  const [hours, setHours] = useState((journal?.windowSeconds ?? 0) / 3600);
  const id = useId();
  const volumes = schedule?.volumes ?? [volume];
  const act = async (): Promise<AdminReply<unknown>> => {
    const isKept = Object.keys(keep).length > 0;
    const isNew = offered.some((period) => keep[period] !== schedule?.keep[period]);
    if (isNew) {
      const set = await api("POST /v1/schedules", { volumes, ...(isKept && { keep }) });
      if (!set.ok) return set;
    }
    if (hours === (journal?.windowSeconds ?? 0) / 3600) return { ok: true, value: null };
    const window =
      hours === 0 ? {} : { windowSeconds: hours * 3600, everySeconds: journal?.everySeconds };
    return api("POST /v1/volumes/{name}/journal", { name: volume, ...window });
  };
  const onDone = () => {
    say(`The retention of ${volume} is saved`);
    onClose();
  };
  const isOffered = windows.some(([count]) => count === hours);
  const choices = isOffered ? windows : [...windows, [hours, `${hours} hours`] as const];
  return html`<${Confirm} title=${`Retention of ${volume}`} verb="Save" isDanger=${false}
    act=${act} onDone=${onDone} onClose=${onClose}>
    <fieldset><legend>Snapshots on a schedule</legend>
      ${keepFields(offered, keep, setKeep)}
      <p class="hint">How many to keep of each. Those that you take yourself stay until you delete them.</p>
      ${volumes.length > 1 && html`<p class="hint">This applies to ${listed(volumes)}, which share their snapshots.</p>`}
    </fieldset>
    <div><label for=${id}>Journal of recovery points</label>
      <select id=${id} class="field" onChange=${(event: Event) => setHours(Number(typed(event)))}>
        ${choices.map(([count, text]) => html`<option value=${count} selected=${count === hours}>${text}</option>`)}
      </select>
      <p class="hint">Lets you go back to just before a mistake. Data that is overwritten takes space for this long.</p></div>
  <//>`;
}
