import { useId, useState } from "preact/hooks";
import type { AdminReply } from "../../../api/api.ts";
import type { Journal, Schedule } from "../../../api/resources/snapshot-resources.ts";
import { api } from "../cluster/api.ts";
import { usePage } from "../frame/page-context.ts";
import { Confirm } from "../parts/dialog.ts";
import { html, typed } from "../parts/html.ts";
import { capital, listed } from "../text/words.ts";
import { type Keep, usualKeep } from "./keep-rules.ts";

const offered = ["hourly", "daily", "weekly"] as const;
const windows: readonly (readonly [hours: number, text: string])[] = [
  [0, "No"],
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

/** Chooses what is kept of a volume's past without further ado. */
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
    const window = hours === 0 ? {} : { windowSeconds: hours * 3600 };
    return api("POST /v1/volumes/{name}/journal", { name: volume, ...window });
  };
  const onCount = (period: (typeof offered)[number], text: string) => {
    const { [period]: _, ...others } = keep;
    setKeep(Number(text) > 0 ? { ...others, [period]: Number(text) } : others);
  };
  const onDone = () => {
    say(`The past of ${volume} is kept like this now`);
    onClose();
  };
  const isOffered = windows.some(([count]) => count === hours);
  const choices = isOffered ? windows : [...windows, [hours, `${hours} hours`] as const];
  return html`<${Confirm} title=${`What to keep of ${volume}`} verb="Keep this" isDanger=${false}
    act=${act} onDone=${onDone} onClose=${onClose}>
    <fieldset><legend>Snapshots by themselves</legend>
      <div class="counts">${offered.map(
        (period) => html`<label>${capital(period)}
          <input class="field" type="number" min="0" max="999" value=${keep[period] ?? 0}
            onInput=${(event: Event) => onCount(period, typed(event))} /></label>`,
      )}</div>
      <p class="hint">How many to keep of each. Those that you take yourself stay until you delete them.</p>
      ${volumes.length > 1 && html`<p class="hint">This holds for ${listed(volumes)}, which are in one snapshot together.</p>`}
    </fieldset>
    <div><label for=${id}>Any recovery point in between</label>
      <select id=${id} class="field" onChange=${(event: Event) => setHours(Number(typed(event)))}>
        ${choices.map(([count, text]) => html`<option value=${count} selected=${count === hours}>${text}</option>`)}
      </select>
      <p class="hint">Lets you stop just before a mistake. It takes the space of all that is overwritten meanwhile.</p></div>
  <//>`;
}
