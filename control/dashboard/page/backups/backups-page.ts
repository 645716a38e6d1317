import { useRef, useState } from "preact/hooks";
import type { BackupSchedule, Repository } from "../../../api/resources/backup-resources.ts";
import { change } from "../cluster/api.ts";
import { useList } from "../cluster/list.ts";
import { usePage } from "../frame/page-context.ts";
import { useTitle } from "../frame/title.ts";
import { Confirm } from "../parts/dialog.ts";
import { emptyPanel, loadingRows } from "../parts/empty.ts";
import { html } from "../parts/html.ts";
import { icon } from "../parts/icon.ts";
import { notice } from "../parts/notice.ts";
import { refusalNotice } from "../parts/refusal.ts";
import { backupScheduleText } from "../snapshots/keep-rules.ts";
import { selectorPanel } from "../snapshots/selector-fields.ts";
import { AddRepository, type NewRepository } from "./add-repository.ts";
import { type BackupRow, backupHeadline, backupRows } from "./backup-rows.ts";
import { type BackupVerb, backupTable } from "./backup-table.ts";
import { BeginBackup } from "./begin-backup.ts";
import { RecoveryFile } from "./recovery-file.ts";
import { type RepositoryVerb, repositoriesPanel } from "./repositories-panel.ts";
import { RestoreBackup } from "./restore-backup.ts";
import { ScheduleBackups } from "./schedule-backups.ts";
import { TestRepository } from "./test-repository.ts";

const pollEveryMs = 10_000;
/** The polling interval while a backup is running. */
const watchEveryMs = 2_000;

type Asked =
  | { readonly verb: BackupVerb; readonly row: BackupRow }
  | { readonly verb: RepositoryVerb; readonly repository: Repository }
  | { readonly schedule: BackupSchedule }
  | "add"
  | "schedule"
  | null;

/** Shows the age of each volume's backup and the repositories, and offers restores. */
export function BackupsPage() {
  const { live, now, mayChange, isAdmin } = usePage();
  const [asked, ask] = useState<Asked>(null);
  const [changes, setChanges] = useState(0);
  /** Recovery files of new repositories. The API returns each of them only once. */
  const [recoveryFiles, setRecoveryFiles] = useState<Readonly<Record<string, string>>>({});
  const isMaking = useRef(false);
  const everyMs = isMaking.current ? watchEveryMs : pollEveryMs;
  const version = `${changes} ${Math.floor(now.getTime() / everyMs)}`;
  const repositories = useList("GET /v1/repositories", { sizes: true }, version);
  const backupStatuses = useList("GET /v1/backup-status", {}, version);
  const schedules = useList("GET /v1/backup-schedules", {}, version);
  isMaking.current =
    backupStatuses?.ok === true && backupStatuses.value.some(({ run }) => run !== undefined);
  useTitle("Backups");
  const onClose = () => {
    ask(null);
    setChanges(changes + 1);
  };
  const onAdded = ({ repository, recoveryFile }: NewRepository) => {
    setRecoveryFiles({ ...recoveryFiles, [repository.name]: recoveryFile });
    setChanges(changes + 1);
    ask({ verb: "confirm", repository });
  };
  const head = (more?: unknown) =>
    html`<header class="title"><div><h1>Backups</h1>
      <p>Copies outside this cluster, for the day when it is lost.</p></div>${more}</header>`;
  if (repositories === null || backupStatuses === null || schedules === null) {
    return html`<div class="page">${head()}${loadingRows()}</div>`;
  }
  for (const answer of [repositories, backupStatuses, schedules]) {
    if (!answer.ok) return html`<div class="page">${head()}${refusalNotice(answer.fault)}</div>`;
  }
  const known = repositories.ok ? repositories.value : [];
  const planned = schedules.ok ? schedules.value : [];
  const names = Object.keys(live.volumes).sort();
  const rows = backupRows(names, backupStatuses.ok ? backupStatuses.value : [], planned, now);
  const dialogs = html`<${Dialogs} asked=${asked} names=${names} known=${known} planned=${planned}
    recoveryFiles=${recoveryFiles} onAdded=${onAdded} onClose=${onClose} />`;
  if (known.length === 0) {
    const add = html`<button class="button main" onClick=${() => ask("add")}>${icon("plus")}Add repository</button>`;
    return html`<div class="page">${head()}${emptyPanel(
      "No backups yet",
      "Your bricks keep several copies, but a fire or a thief can take them all. Add a repository elsewhere: a folder, an S3 store or backup servers.",
      isAdmin && add,
    )}${dialogs}</div>`;
  }
  const schedule = html`<div class="actions"><button class="button main" onClick=${() => ask("schedule")}>
    Schedule backups</button></div>`;
  const scheduleText = (it: BackupSchedule) =>
    `To ${it.repository}, ${backupScheduleText(it, now)}`;
  const { tone, title, text } = backupHeadline(rows);
  return html`<div class="page">${head(mayChange && schedule)}
    ${names.length > 0 && notice(tone, html`<b>${title}.</b> ${text}`)}
    ${
      names.length > 0 &&
      html`<section class="panel"><header><h2>Volumes</h2></header>
        ${backupTable(rows, now, mayChange ? (verb, row) => ask({ verb, row }) : null)}</section>`
    }
    ${selectorPanel("Schedules", planned, scheduleText, mayChange ? (schedule) => ask({ schedule }) : null)}
    ${repositoriesPanel(
      known,
      mayChange ? (verb, repository) => ask({ verb, repository }) : null,
      isAdmin ? () => ask("add") : null,
    )}
    ${dialogs}</div>`;
}

interface DialogsProps {
  readonly asked: Asked;
  readonly names: readonly string[];
  readonly known: readonly Repository[];
  readonly planned: readonly BackupSchedule[];
  readonly recoveryFiles: Readonly<Record<string, string>>;
  readonly onAdded: (made: NewRepository) => void;
  readonly onClose: () => void;
}

function Dialogs({ asked, names, known, planned, recoveryFiles, onAdded, onClose }: DialogsProps) {
  if (asked === null) return null;
  if (asked === "add") return html`<${AddRepository} onAdded=${onAdded} onClose=${onClose} />`;
  const choice = { volumes: names, planned, repositories: known, onClose };
  if (asked === "schedule" || "schedule" in asked) {
    const schedule = asked === "schedule" ? undefined : asked.schedule;
    return html`<${ScheduleBackups} ...${choice} schedule=${schedule} />`;
  }
  if ("repository" in asked) {
    const { verb, repository } = asked;
    const { name } = repository;
    switch (verb) {
      case "confirm":
        return html`<${RecoveryFile} repository=${repository} recoveryFile=${Object.hasOwn(recoveryFiles, name) ? recoveryFiles[name] : null}
          onDone=${onClose} onClose=${onClose} />`;
      case "restore":
        return html`<${RestoreBackup} repository=${name} volume=${null} onClose=${onClose} />`;
      case "test":
        return html`<${TestRepository} name=${name} onClose=${onClose} />`;
      case "forget":
        return html`<${ForgetRepository} repository=${repository} onClose=${onClose} />`;
    }
  }
  const { volume, backupStatus } = asked.row;
  switch (asked.verb) {
    case "begin":
      return html`<${BeginBackup} volume=${volume} repositories=${known} usual=${backupStatus?.repository}
        onClose=${onClose} />`;
    case "cancel":
      return html`<${CancelBackup} volume=${volume} repository=${backupStatus!.repository} onClose=${onClose} />`;
    case "schedule": {
      const row = { volume, repository: backupStatus?.repository };
      return html`<${ScheduleBackups} ...${choice} row=${row} />`;
    }
    case "restore":
      return html`<${RestoreBackup} repository=${backupStatus!.repository} volume=${volume} onClose=${onClose} />`;
  }
}

interface CancelBackupProps {
  readonly volume: string;
  readonly repository: string;
  readonly onClose: () => void;
}

function CancelBackup({ volume, repository, onClose }: CancelBackupProps) {
  const { say } = usePage();
  const onDone = () => {
    say(`The backup of ${volume} is cancelled`);
    onClose();
  };
  return html`<${Confirm} title=${`Cancel the backup of ${volume}?`} verb="Stop backing up" onDone=${onDone}
    onClose=${onClose} act=${change("POST /v1/backups/cancel", { volumes: [volume], repository })}>
    <p>This also stops the volumes that are being backed up together with it. Earlier backups and the
      schedule stay.</p>
  <//>`;
}

interface ForgetRepositoryProps {
  readonly repository: Repository;
  readonly onClose: () => void;
}

function ForgetRepository({ repository, onClose }: ForgetRepositoryProps) {
  const { say } = usePage();
  const { name, address } = repository;
  const onDone = () => {
    say(`${name} is forgotten`);
    onClose();
  };
  return html`<${Confirm} title=${`Forget ${name}?`} verb="Forget" mustType=${name} onDone=${onDone} onClose=${onClose}
    act=${change("POST /v1/repositories/{name}/forget", { name })}>
    <p>Nothing is backed up there any more. The backups stay in <code>${address}</code>, and can be used again
      with the recovery file.</p>
  <//>`;
}
