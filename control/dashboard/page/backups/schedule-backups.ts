import { useId, useState } from "preact/hooks";
import type { BackupSchedule, Repository } from "../../../api/resources/backup-resources.ts";
import { api } from "../cluster/api.ts";
import { usePage } from "../frame/page-context.ts";
import { Confirm } from "../parts/dialog.ts";
import { html, typed } from "../parts/html.ts";
import type { Keep } from "../snapshots/keep-rules.ts";
import { keepFields, SelectorFields, selectorText } from "../snapshots/selector-fields.ts";
import { spanText } from "../text/date-time.ts";
import { listed } from "../text/words.ts";
import { RepositoryChoice } from "./repository-choice.ts";

const hour = 3600;
const spans: readonly (readonly [seconds: number, text: string])[] = [
  [0, "Never"],
  [hour, "Every hour"],
  [6 * hour, "Every 6 hours"],
  [24 * hour, "Every day"],
  [7 * 24 * hour, "Every week"],
];
const offered = ["daily", "weekly", "monthly"] as const;
const usualKeep: Keep = { daily: 7, weekly: 5, monthly: 12 };

interface ScheduleBackupsProps {
  /** The volumes that can be chosen. Those in `first` are checked; null offers a selector. */
  readonly volumes: readonly string[];
  readonly first: readonly string[] | null;
  readonly schedule: BackupSchedule | null;
  readonly repositories: readonly Repository[];
  readonly onClose: () => void;
}

export function ScheduleBackups(props: ScheduleBackupsProps) {
  const { volumes, first, schedule, repositories, onClose } = props;
  const { say } = usePage();
  const [chosen, choose] = useState(schedule?.volumes ?? first ?? volumes);
  const [selector, setSelector] = useState(schedule?.selector ?? (first === null ? {} : null));
  const [repository, setRepository] = useState(schedule?.repository ?? repositories[0]!.name);
  const [everySeconds, setEvery] = useState(schedule?.everySeconds ?? 24 * hour);
  const [keep, setKeep] = useState<Keep>(schedule?.keep ?? usualKeep);
  const id = useId();
  const act = () => {
    const rule = everySeconds === 0 ? {} : { everySeconds, keep };
    const exceptLabel = everySeconds === 0 ? undefined : selector?.exceptLabel;
    const which = selector ? { selector: { ...selector, exceptLabel } } : { volumes: [...chosen] };
    return api("POST /v1/backup-schedules", { ...which, repository, ...rule });
  };
  const onDone = () => {
    const names = selector ? selectorText(selector) : listed(chosen.slice(0, 3));
    say(everySeconds === 0 ? `${names}: schedule removed` : `${names}: scheduled`);
    onClose();
  };
  const toggle = (name: string) =>
    choose(chosen.includes(name) ? chosen.filter((volume) => volume !== name) : [...chosen, name]);
  const isOffered = spans.some(([seconds]) => seconds === everySeconds);
  const own = [everySeconds, `Every ${spanText(everySeconds)}`] as const;
  const named = html`<fieldset><legend>Volumes</legend><div class="checks few">${volumes.map(
    (name) => html`<label class="check"><input type="checkbox" checked=${chosen.includes(name)}
      onChange=${() => toggle(name)} /><span>${name}</span></label>`,
  )}</div></fieldset>`;
  return html`<${Confirm} title="Schedule backups" verb="Save" isDanger=${false}
    act=${act} onDone=${onDone} onClose=${onClose}>
    ${
      schedule === null &&
      html`<label class="check"><input type="checkbox" checked=${selector !== null}
        onChange=${() => setSelector(selector ? null : {})} /><span>Cover new volumes too</span></label>`
    }
    ${selector ? html`<${SelectorFields} selector=${selector} isNew=${schedule === null} onChange=${setSelector} />` : named}
    <${RepositoryChoice} repositories=${repositories} chosen=${repository} choose=${setRepository} />
    <div><label for=${id}>How often</label>
      <select id=${id} class="field" onChange=${(event: Event) => setEvery(Number(typed(event)))}>
        ${(isOffered ? spans : [...spans, own]).map(
          ([seconds, text]) =>
            html`<option value=${seconds} selected=${seconds === everySeconds}>${text}</option>`,
        )}</select></div>
    ${
      everySeconds > 0 &&
      html`<fieldset><legend>Retention: how many backups to keep</legend>
        ${keepFields(offered, keep, setKeep)}
        <p class="hint">The newest backup of a volume never expires.</p></fieldset>`
    }
  <//>`;
}
