import { useList } from "../cluster/list.ts";
import { usePage } from "../frame/page-context.ts";
import { html } from "../parts/html.ts";
import { problemMark } from "../parts/problems.ts";
import { refusalNotice } from "../parts/refusal.ts";
import { dateTimeText } from "../text/date-time.ts";
import { backupScheduleText } from "./keep-rules.ts";

/** Says whether a volume is backed up, and when next. A project's users have no page "Backups". */
export function VolumeBackups({ volume, version }: { volume: string; version: string }) {
  const { now, session } = usePage();
  const statuses = useList("GET /v1/backup-status", {}, version);
  const schedules = useList("GET /v1/backup-schedules", {}, version);
  if (statuses === null || schedules === null) return null;
  const panel = (content: unknown) =>
    html`<section class="panel"><header><h2>Backups</h2></header><div class="pad">${content}</div></section>`;
  if (!statuses.ok) return panel(refusalNotice(statuses.fault));
  if (!schedules.ok) return panel(refusalNotice(schedules.fault));
  const place = (repository: string) => (session.project === undefined ? ` to ${repository}` : "");
  const made = statuses.value
    .filter((status) => status.volume === volume)
    .map((status) => {
      const when = status.lastGoodAt ? dateTimeText(new Date(status.lastGoodAt), now) : "none yet";
      return html`<p>Last backup${place(status.repository)}: <b>${when}</b>${problemMark(status)}</p>`;
    });
  const planned = schedules.value
    .filter(({ volumes }) => volumes.includes(volume))
    .map(
      (it) =>
        html`<p class="soft">Scheduled${place(it.repository)}, ${backupScheduleText(it, now)}.</p>`,
    );
  return panel(
    made.length > 0
      ? [made, planned]
      : html`<p class="soft">It has no backup, and no backup schedule.</p>`,
  );
}
