import { useId, useState } from "preact/hooks";
import { requestKeys } from "../../../../brick/cluster/records/request-labels.ts";
import type { Backup } from "../../../api/resources/backup-resources.ts";
import { change } from "../cluster/api.ts";
import { useList } from "../cluster/list.ts";
import { portalsOf } from "../cluster/portals.ts";
import { usePage } from "../frame/page-context.ts";
import { volumePath } from "../frame/places.ts";
import { Confirm, Dialog } from "../parts/dialog.ts";
import { whenLoaded } from "../parts/empty.ts";
import { html, typed } from "../parts/html.ts";
import { hasProblem, problemMark } from "../parts/problems.ts";
import { momentText } from "../text/date-time.ts";
import { sizeText } from "../text/size.ts";
import { type ColdData, ColdDataChoice } from "../volumes/cold-data.ts";
import { protectionChoice } from "../volumes/protection-choice.ts";

interface RestoreBackupProps {
  readonly repository: string;
  /** The volume whose backups are listed, or null for all volumes, even those of other clusters. */
  readonly volume: string | null;
  readonly onClose: () => void;
}

export function RestoreBackup({ repository, volume, onClose }: RestoreBackupProps) {
  const backups = useList("GET /v1/backups", { repository, volume: volume ?? undefined }, "");
  if (backups?.ok && backups.value.length > 0) {
    return html`<${Choose} backups=${backups.value} repository=${repository} onClose=${onClose} />`;
  }
  return html`<${Dialog} title=${`Restore from ${repository}`} onClose=${onClose}>
    ${whenLoaded(backups, () => html`<p class="soft">There are no backups in it yet.</p>`)}
    <div class="actions"><button class="button" onClick=${onClose}>Close</button></div>
  <//>`;
}

interface ChooseProps {
  readonly repository: string;
  /** The backups to choose from, newest first. */
  readonly backups: readonly Backup[];
  readonly onClose: () => void;
}

const isDamaged = (backup: Backup) => hasProblem(backup, "backups_damaged");

/** The volume's newest backup that is not damaged, if it has one. */
function newestOf(backups: readonly Backup[], name: string): Backup {
  const own = backups.filter(({ volume }) => volume === name);
  return own.find((backup) => !isDamaged(backup)) ?? own[0]!;
}

/** A restore creates a new volume, so existing volumes are not affected. */
function Choose({ repository, backups, onClose }: ChooseProps) {
  const { live, now, go, say } = usePage();
  const [chosen, choose] = useState(newestOf(backups, backups[0]!.volume));
  const [name, setName] = useState<string | null>(null);
  const [isOwned, setOwned] = useState(true);
  // Without its original a volume would get 2 copies, which a single brick cannot keep.
  const isAlone = portalsOf(live).length === 1 && !Object.hasOwn(live.volumes, chosen.volume);
  const [form, setForm] = useState<ColdData | null>(
    isAlone ? { copies: 1, compress: false } : null,
  );
  const id = useId();
  const bricks = portalsOf(live).filter(({ status }) => status === "up").length;
  const names = [...new Set(backups.map(({ volume }) => volume))].sort();
  const as = name ?? `${chosen.volume}-restored`;
  const fields = { backup: chosen.id, repository, as, project: isOwned ? undefined : null };
  const act = change("POST /v1/backups/{backup}/restore", {
    ...fields,
    ...(form && { ...form, code: form.code ?? "off" }),
  });
  const labels = Object.entries(chosen.labels ?? {}).filter(([key]) => !requestKeys.includes(key));
  const onDone = () => {
    say(`${as} can be used while it is being restored`);
    go(volumePath(as));
  };
  const own = backups.filter(({ volume }) => volume === chosen.volume);
  const onVolume = (event: Event) => choose(newestOf(backups, typed(event)));
  return html`<${Confirm} title=${`Restore from ${repository}`} verb="Restore" isDanger=${false}
    act=${act} onDone=${onDone} onClose=${onClose}>
    <div class="two">
      <div><label for=${`${id}-volume`}>Volume</label>
        <select id=${`${id}-volume`} class="field" onChange=${onVolume}>
          ${names.map((volume) => html`<option selected=${volume === chosen.volume}>${volume}</option>`)}</select></div>
      <div><label for=${`${id}-time`}>Backup</label>
        <select id=${`${id}-time`} class="field"
          onChange=${(event: Event) => choose(own[Number(typed(event))]!)}>
          ${own.map(
            (backup, at) =>
              html`<option value=${at} selected=${backup === chosen}>${momentText(new Date(backup.takenAt), now)}${backup.addedBytes !== undefined && `, added ${sizeText(backup.addedBytes)}`}${isDamaged(backup) && ", may be damaged"}</option>`,
          )}</select></div>
    </div>
    ${problemMark(chosen)}
    <div><label for=${`${id}-name`}>Name of the new volume</label>
      <input id=${`${id}-name`} name="as" class="field" autocomplete="off" spellcheck=${false} required value=${as}
        onInput=${(event: Event) => setName(typed(event))} />
      <p class="hint">${sizeText(chosen.sizeBytes)}. It can be used at once: data that is not restored yet is fetched
        when a host reads it.</p></div>
    ${labels.length > 0 && html`<p class="hint">Its labels: ${labels.map((pair) => pair.join("=")).join(", ")}</p>`}
    ${
      chosen.project !== undefined &&
      html`<label class="check"><input type="checkbox" name="project" checked=${isOwned} onChange=${() => setOwned(!isOwned)} />
        <span>Give it to project ${chosen.project} again</span></label>`
    }
    <label class="check"><input type="checkbox" checked=${form !== null}
      onChange=${() => setForm(form ? null : { copies: Math.min(2, bricks), compress: false })} />
      <span>Choose its protection<small>Otherwise it is that of the original, or at least 2 copies.</small></span></label>
    ${form && protectionChoice(form.copies, bricks, (copies) => setForm({ copies, compress: form.compress }))}
    ${form && html`<${ColdDataChoice} chosen=${form} isEncrypted=${false} choose=${setForm} />`}
  <//>`;
}
