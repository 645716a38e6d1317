import { useState } from "preact/hooks";
import type { Volume } from "../../../api/resources/cluster-resources.ts";
import { useList, useReply, versionOf } from "../cluster/list.ts";
import { usePage } from "../frame/page-context.ts";
import { loadingRows } from "../parts/empty.ts";
import { type Children, html } from "../parts/html.ts";
import { icon } from "../parts/icon.ts";
import { problemMark } from "../parts/problems.ts";
import { refusalNotice } from "../parts/refusal.ts";
import { DeleteSnapshots } from "../space/delete-snapshots.ts";
import { sizeText } from "../text/size.ts";
import { ChangeRules } from "./change-rules.ts";
import { pastText, scheduleText } from "./keep-rules.ts";
import {
  CloneVolume,
  DeleteSnapshot,
  LockSnapshot,
  type PastQuestionProps,
  type PastVerb,
  RollBack,
} from "./past-question.ts";
import type { RecoveryPoint } from "./recovery-points.ts";
import { RecoveryTimeline } from "./recovery-timeline.ts";
import { selectorText } from "./selector-fields.ts";
import { snapshotTable } from "./snapshot-table.ts";
import { TakeSnapshot } from "./take-snapshot.ts";
import { VolumeBackups } from "./volume-backups.ts";

const questions: Readonly<Record<PastVerb, (props: PastQuestionProps) => unknown>> = {
  rollback: RollBack,
  clone: CloneVolume,
  lock: LockSnapshot,
  delete: DeleteSnapshot,
};

const rowsAtOnce = 12;

type Asked =
  | { readonly verb: PastVerb; readonly recoveryPoint: RecoveryPoint }
  | "snapshot"
  | "rules"
  | "several"
  | null;

interface VolumePastProps {
  readonly volume: Volume;
  /** The panels beside the snapshot table. */
  readonly children?: Children;
}

/** Shows a volume's snapshots and journal. */
export function VolumePast({ volume, children }: VolumePastProps) {
  const { live, now, mayChange } = usePage();
  const [asked, ask] = useState<Asked>(null);
  const [changes, setChanges] = useState(0);
  const [rows, setRows] = useState(rowsAtOnce);
  const { name } = volume;
  // Also refetch every minute, because scheduled snapshots and journal updates log no event.
  const minute = Math.floor(now.getTime() / 60_000);
  const version = `${versionOf(live)} ${changes} ${minute}`;
  const snapshots = useList("GET /v1/snapshots", { volume: name }, version);
  const schedules = useList("GET /v1/schedules", {}, version);
  const journals = useList("GET /v1/journals", {}, version);
  const space = useReply("GET /v1/space", { volume: name }, version);
  // Wait for all three lists, so that the layout does not shift as they arrive.
  if (snapshots === null || schedules === null || journals === null) return loadingRows();
  const covering = schedules.ok ? schedules.value.filter((it) => it.volumes.includes(name)) : [];
  const schedule = covering.find(({ selector }) => selector === undefined) ?? null;
  const selected = covering.flatMap((it) =>
    it.selector === undefined ? [] : `${selectorText(it.selector)}: ${scheduleText(it, now)}. `,
  );
  const journal = (journals.ok && journals.value.find((entry) => entry.volume === name)) || null;
  const onClose = () => {
    ask(null);
    setChanges(changes + 1);
  };
  const onAsk = (verb: PastVerb, recoveryPoint: RecoveryPoint) => ask({ verb, recoveryPoint });
  const areRulesKnown = schedules.ok && journals.ok;
  const rules = `${selected.join("")}${selected.length > 0 ? "This volume alone: " : ""}${pastText(schedule, journal, now)}.`;
  const held = space?.ok && space.value.count !== "incomplete" ? space.value.volumes[0] : undefined;
  const list = snapshots.ok ? snapshots.value : [];
  return html`
    <${RecoveryTimeline} volume=${volume} past=${{ snapshots: list, journal }} ask=${onAsk} />
    <div class="columns even"><section class="panel">
      <header><h2>Snapshots</h2>
        ${
          mayChange &&
          html`<span class="actions"><button class="button small" disabled=${!areRulesKnown} onClick=${() => ask("rules")}>Retention</button>
            <button class="button small" onClick=${() => ask("snapshot")}>${icon("camera")}Take snapshot</button></span>`
        }</header>
      <p class="soft pad">${areRulesKnown ? rules : "Its schedule and its journal are unknown: they could not be loaded."}
        ${journal && problemMark(journal)}</p>
      ${!snapshots.ok && html`<div class="pad">${refusalNotice(snapshots.fault)}</div>`}
      ${list.length > 0 && snapshotTable(list.slice(0, rows), now, mayChange ? onAsk : null)}
      ${
        (list.length > 0 || journal !== null) &&
        html`<footer><span>${list.length > rows && `${rows} of ${list.length}. `}${held && `History takes ${sizeText(held.historyBytes)}, with copies.`}</span>
          <span class="actions">
            ${list.length > 1 && mayChange && html`<button class="button small" onClick=${() => ask("several")}>Delete several</button>`}
            ${list.length > rows && html`<button class="button small" onClick=${() => setRows(rows + 50)}>Show more</button>`}</span></footer>`
      }
    </section><div class="stack">${children}<${VolumeBackups} volume=${name} version=${version} /></div></div>
    ${asked === "snapshot" && html`<${TakeSnapshot} volume=${name} onClose=${onClose} />`}
    ${asked === "several" && html`<${DeleteSnapshots} snapshots=${list} onClose=${onClose} />`}
    ${asked === "rules" && html`<${ChangeRules} volume=${name} schedule=${schedule} journal=${journal} onClose=${onClose} />`}
    ${
      asked !== null &&
      typeof asked === "object" &&
      html`<${questions[asked.verb]} volume=${volume} recoveryPoint=${asked.recoveryPoint} onClose=${onClose} />`
    }`;
}
