import type { BackupStatus } from "../../../api/resources/backup-resources.ts";
import { volumePath } from "../frame/places.ts";
import { gauge } from "../parts/gauge.ts";
import { html } from "../parts/html.ts";
import { Menu, type MenuItem } from "../parts/menu.ts";
import { tag, withCode } from "../parts/notice.ts";
import { problemMark } from "../parts/problems.ts";
import { dateTimeText, spanText } from "../text/date-time.ts";
import { partText } from "../text/size.ts";
import { sentence } from "../text/words.ts";
import type { BackupRow } from "./backup-rows.ts";

/** The actions in the menu of a row. */
export type BackupVerb = "begin" | "cancel" | "schedule" | "restore";

export function backupTable(
  rows: readonly BackupRow[],
  now: Date,
  /** Starts an action on a row. Null if the user has the read-only viewer role. */
  ask: ((verb: BackupVerb, row: BackupRow) => void) | null,
) {
  return html`<table class="table backups">
    <thead><tr><th scope="col">Volume</th><th scope="col">Last good</th>
      <th scope="col">Now</th><td></td></tr></thead>
    <tbody>${rows.map((row) => backupRow(row, now, ask && ((verb) => ask(verb, row))))}</tbody>
  </table>`;
}

function backupRow(row: BackupRow, now: Date, ask: ((verb: BackupVerb) => void) | null) {
  const { volume, backupStatus } = row;
  const items: MenuItem[] = [
    { text: "Back up now", act: () => ask!("begin") },
    { text: "Change schedule", act: () => ask!("schedule") },
  ];
  if (backupStatus?.lastGoodAt !== undefined) {
    items.push({ text: "Restore", act: () => ask!("restore") });
  }
  if (backupStatus?.run !== undefined) {
    items.push({ text: "Cancel backup", isDanger: true, act: () => ask!("cancel") });
  }
  return html`<tr key=${`${volume} ${backupStatus?.repository}`}>
    <th scope="row"><a href=${volumePath(volume)}>${volume}</a>
      ${backupStatus !== null && html`<small>${backupStatus.repository}</small>`}</th>
    <td>${lastGood(row, now)}</td>
    <td>${backupStatus === null ? "–" : activity(backupStatus)}</td>
    <td>${ask !== null && html`<${Menu} isSmall label=${`More for ${volume}`} items=${items} />`}</td>
  </tr>`;
}

function lastGood({ backupStatus, isOld }: BackupRow, now: Date) {
  if (backupStatus === null) return tag("plain", "None");
  const { lastGoodAt } = backupStatus;
  if (lastGoodAt === undefined) {
    return isOld ? tag("warning", "None yet", "warning") : tag("plain", "None yet");
  }
  const text = dateTimeText(new Date(lastGoodAt), now);
  return isOld ? tag("warning", text, "warning") : text;
}

function activity(backupStatus: BackupStatus) {
  const { run, queued, fault } = backupStatus;
  if (fault !== undefined) {
    return html`${tag("warning", "Stalled", "warning")}<small>${withCode(sentence(fault))}</small>`;
  }
  const mark = problemMark(backupStatus);
  if (run === undefined) return queued ? ["Queued", mark] : (mark ?? "–");
  const { doneBytes = 0, totalBytes, leftSeconds } = run;
  if (totalBytes === undefined) return ["Scanning for changes", mark];
  return html`${partText(doneBytes, totalBytes)}
    ${leftSeconds !== undefined && html`<small>about ${spanText(leftSeconds)} left</small>`}
    ${gauge(doneBytes, totalBytes)}${mark}`;
}
