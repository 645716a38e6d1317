import { useId, useState } from "preact/hooks";
import type { BackupSchedule, Repository } from "../../../api/resources/backup-resources.ts";
import { change } from "../cluster/api.ts";
import { usePage } from "../frame/page-context.ts";
import { Confirm } from "../parts/dialog.ts";
import { html, typed } from "../parts/html.ts";
import { notice } from "../parts/notice.ts";
import { CalendarFields } from "../snapshots/calendar-fields.ts";
import type { Keep } from "../snapshots/keep-rules.ts";
import { keepFields, SelectorFields, selectorText } from "../snapshots/selector-fields.ts";
import { ownTimeZone, type Timing } from "../snapshots/timing.ts";
import { spanText } from "../text/date-time.ts";
import { firstOf } from "../text/words.ts";
import { RepositoryChoice } from "./repository-choice.ts";
import { type ScheduleEdits, scheduleForm } from "./schedule-form.ts";

const hour = 3600;
/** The choice that stands for a calendar, among those that are a number of seconds. */
const byCalendar = -1;
const nightly = { calendar: "daily at 02:00", timeZone: ownTimeZone };
const spans: readonly (readonly [seconds: number, text: string])[] = [
  [byCalendar, "At set times"],
  [hour, "Every hour"],
  [6 * hour, "Every 6 hours"],
  [24 * hour, "Every day"],
  [7 * 24 * hour, "Every week"],
];
const namesMax = 3;

interface ScheduleBackupsProps {
  /** The volumes that can be chosen. */
  readonly volumes: readonly string[];
  /** The volume and repository of the row that has opened the form. */
  readonly row?: { readonly volume: string; readonly repository: string | undefined };
  /** The schedule to change. Absent: that of the row, or a new one. */
  readonly schedule?: BackupSchedule;
  readonly planned: readonly BackupSchedule[];
  readonly repositories: readonly Repository[];
  readonly onClose: () => void;
}

export function ScheduleBackups(props: ScheduleBackupsProps) {
  const { volumes, row, planned, repositories, onClose } = props;
  const { say } = usePage();
  const [opened] = useState(props.schedule ?? (row && ownSchedule(planned, row)));
  const [edits, setEdits] = useState<ScheduleEdits>(() => ({
    volumes: opened?.volumes ?? (row ? [row.volume] : volumes),
    selector: opened ? opened.selector : row ? undefined : {},
    repository: opened?.repository ?? row?.repository ?? repositories[0]!.name,
  }));
  const edit = (more: Partial<ScheduleEdits>) => setEdits({ ...edits, ...more });
  const { shown, request, overwritten, covering } = scheduleForm(edits, opened, planned);
  const { selector, repository, everySeconds, timing } = shown;
  const isRemoval = everySeconds === 0;
  const id = useId();
  const names = selector ? selectorText(selector) : firstOf(shown.volumes, namesMax);
  const onDone = () => {
    say(
      `${names}: ${isRemoval ? `schedule to ${repository} removed` : `scheduled to ${repository}`}`,
    );
    onClose();
  };
  const toggle = (name: string) => {
    const others = edits.volumes.filter((volume) => volume !== name);
    edit({ volumes: edits.volumes.includes(name) ? others : [...others, name] });
  };
  const named = html`<fieldset><legend>Volumes</legend><div class="checks few">${(
    isRemoval ? opened!.volumes : volumes
  ).map(
    (
      name,
    ) => html`<label key=${name} class="check"><input type="checkbox" checked=${shown.volumes.includes(name)}
      onChange=${() => toggle(name)} /><span>${name}</span></label>`,
  )}</div></fieldset>`;
  const choices = new Map([...(opened ? [[0, "Never"] as const] : []), ...spans]);
  const chosen = timing ? byCalendar : everySeconds;
  if (!choices.has(chosen)) choices.set(chosen, `Every ${spanText(chosen)}`);
  const choose = (seconds: number) =>
    edit(
      seconds === byCalendar
        ? { everySeconds: 24 * hour, timing: nightly }
        : { everySeconds: seconds, timing: null },
    );
  return html`<${Confirm} title="Schedule backups" verb="Save" isDanger=${false}
    act=${change("POST /v1/backup-schedules", request)} onDone=${onDone} onClose=${onClose}>
    ${
      opened === undefined &&
      html`<label class="check"><input type="checkbox" checked=${selector !== undefined}
        onChange=${() => edit({ selector: selector ? undefined : {} })} /><span>Cover new volumes too</span></label>`
    }
    ${
      selector
        ? html`<${SelectorFields} selector=${selector} isNew=${opened === undefined}
            onChange=${(more: object) => edit({ selector: { ...edits.selector, ...more } })} />`
        : named
    }
    ${
      !isRemoval &&
      html`<${RepositoryChoice} repositories=${repositories} chosen=${repository}
        choose=${(repository: string) => edit({ repository })} />`
    }
    <div><label for=${id}>How often</label>
      <select id=${id} class="field" onChange=${(event: Event) => choose(Number(typed(event)))}>
        ${[...choices].map(
          ([seconds, text]) =>
            html`<option key=${seconds} value=${seconds} selected=${seconds === chosen}>${text}</option>`,
        )}</select></div>
    ${timing && html`<${CalendarFields} timing=${timing} onChange=${(timing: Timing) => edit({ timing })} />`}
    ${
      isRemoval
        ? html`<p>This removes the schedule of ${names} to <b>${repository}</b>. Its backups stay.</p>`
        : html`<fieldset><legend>Retention: how many backups to keep</legend>
            ${keepFields(shown.keep, (keep: Keep) => edit({ keep }))}
            <p class="hint">The newest backup of a volume never expires.</p></fieldset>`
    }
    ${overwritten.map((other) => notice("plain", `The schedule of “${titleOf(other)}” to ${repository} exists already. Saving changes that one.`))}
    ${covering.map((other) => notice("plain", `The schedule of “${titleOf(other)}” to ${repository} applies as well, and goes on. Change it under Schedules.`))}
  <//>`;
}

/** The schedule that names the row's volume, to the row's repository if it has one. */
function ownSchedule(
  planned: readonly BackupSchedule[],
  row: NonNullable<ScheduleBackupsProps["row"]>,
) {
  return planned.find(
    ({ volumes, selector, repository }) =>
      !selector && volumes.includes(row.volume) && repository === (row.repository ?? repository),
  );
}

function titleOf({ selector, volumes }: BackupSchedule): string {
  return selector ? selectorText(selector) : firstOf(volumes, namesMax);
}
