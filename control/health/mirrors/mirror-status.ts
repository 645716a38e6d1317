import { type ClusterState, volumeByUuid } from "../../../brick/cluster/cluster-state.ts";
import { mayHaveUnlistedLoss, presentLosses } from "../../../brick/cluster/losses.ts";
import {
  hasVoidBookmark,
  isSynchronous,
  type MirrorMember,
  type MirrorRecord,
  type MirrorSettings,
  type MirrorTask,
  mirrorModes,
} from "../../../brick/cluster/records/mirrors.ts";
import { durationText } from "../../../brick/metrics/duration-text.ts";
import { progressOf } from "../../../brick/metrics/progress.ts";
import type { MirrorReport } from "../../../brick/mirror/mirror-report.ts";
import type { Job } from "../../api/resources/cluster-resources.ts";
import { progressView, timeOf } from "../../api/resources/fields.ts";
import type { Mirror, MirrorOptions } from "../../api/resources/mirror-resources.ts";
import type { BrickStats } from "../../node/brick-stats.ts";
import { holderOf } from "../../state/mirrors/mirror-commands.ts";

/**
 * Joins a mirror's record with the report of the brick that serves it. The API, the command line,
 * the dashboard, problems and metrics all show this one view, so they cannot disagree.
 */

export interface MirrorFacts {
  readonly state: ClusterState;
  readonly stats: ReadonlyMap<number, Pick<BrickStats, "mirrors" | "wallMs">>;
  readonly wallMs: number;
}

/** The default RPO allows this much lag beyond what the mode itself causes. */
const lagSlackMs = 60_000;

const pendingStates: Record<MirrorTask, Mirror["state"]> = {
  failover: "failing over",
  forcedFailover: "failing over",
  handOver: "handing over",
  demote: "demoting",
  delete: "deleting",
};

export function mirrorViews(
  facts: MirrorFacts,
  records: readonly MirrorRecord[] = Object.values(facts.state.mirrors),
): Mirror[] {
  return records.map((record) => {
    // A brick that has just lost a mirror may still report on it, so only the serving one counts.
    const { mirrors, wallMs } = facts.stats.get(holderOf(facts.state, record)?.brick ?? 0) ?? {};
    const report = mirrors?.find(({ id }) => id === record.id);
    // A reported lag counts from the time of its report.
    return mirrorView({ ...facts, wallMs: (report && wallMs) ?? facts.wallMs }, record, report);
  });
}

function mirrorView(facts: MirrorFacts, record: MirrorRecord, report?: MirrorReport): Mirror {
  const { state, wallMs } = facts;
  const { id, name, role, term, settings, syncedMs } = record;
  const isPromising = role === "primary" && isSynchronous(settings.mode);
  // The other site's clock may be ahead of this one's.
  const recordedLagMs = syncedMs > 0 ? Math.max(0, wallMs - syncedMs) : null;
  const lagMs = report?.lagMs ?? (isPromising && record.isProtected ? 0 : recordedLagMs);
  const view = {
    ...{ id, name, site: state.sites[record.site]?.name ?? record.site, role, term },
    pending: record.task !== null,
    settings: optionsOf(settings),
    volumes: record.members.map((member) => memberView(state, record, member)),
    servedBy: holderOf(state, record)?.brick || undefined,
    connected: report?.isConnected ?? false,
    protected: isPromising ? record.isProtected : undefined,
    refilling: record.isRefilling || undefined,
    lagSeconds: lagMs === null ? undefined : Math.round(lagMs) / 1000,
    syncedAt: lagMs === null ? undefined : timeOf(Math.max(0, wallMs - lagMs)),
    atRisk: atRiskText(record, lagMs),
    resync: report?.resync ? resyncView(report.resync, report.fault) : undefined,
    link: report && {
      bytesPerSecond: report.link.bytesPerSecond,
      queuedBytes: report.queuedBytes,
      lossShare: report.link.lossShare,
      blocksUnrepaired: report.link.blocksUnrepaired,
    },
    fault: report?.fault || undefined,
  };
  return { ...view, state: stateOf(state, record, view) };
}

function memberView(
  state: ClusterState,
  { role }: MirrorRecord,
  member: MirrorMember,
): Mirror["volumes"][number] {
  const volume = volumeByUuid(state, member.uuid);
  const { name = member.uuid, project = "" } = volume ?? {};
  const { nameThere = name, projectThere = "" } = member;
  const lostBytes =
    volume && presentLosses(state, volume).reduce((sum, { bytes }) => sum + bytes, 0);
  return {
    ...{ name, remoteSync: member.isRemoteSync, copied: member.isCopied },
    ...(nameThere !== name && { nameThere }),
    ...(role === "secondary" && projectThere !== project && { projectThere }),
    ...(lostBytes && { lostBytes }),
  };
}

function stateOf(
  state: ClusterState,
  record: MirrorRecord,
  view: Omit<Mirror, "state">,
): Mirror["state"] {
  if (record.task !== null) return pendingStates[record.task];
  if (record.isSplitBrain) return "split brain";
  if (record.role === "fenced") return "fenced";
  // This secondary was the primary of the newest term that it knows, so nobody has taken over.
  const isOwnTerm = record.isCreator === (record.term % 2 === 1);
  if (record.role === "secondary" && isOwnTerm) return "no primary";
  if (view.fault !== undefined) return "failing";
  if (isInFirstCopy(view)) return "first copy";
  if (view.protected === false) return "unprotected";
  if (isBehind(view)) return "behind";
  // After `--compare-all` or a forced quorum, a resync is due although it may not have begun.
  const isDue = record.mayHaveReverted || record.members.some(hasVoidBookmark);
  // A demoted site keeps its bookmarks until a resync has undone what it wrote alone.
  const hasOwnWrites =
    record.role === "secondary" && record.members.some(({ bookmark }) => bookmark);
  const isResyncing = view.resync !== undefined || !record.isConsistent || record.isRefilling;
  if (isResyncing || isDue || hasOwnWrites) return "resyncing";
  const volumes = record.members.flatMap(({ uuid }) => volumeByUuid(state, uuid) ?? []);
  if (volumes.some((volume) => mayHaveUnlistedLoss(state, volume))) return "damaged";
  return view.volumes.some(({ lostBytes }) => lostBytes) ? "damaged" : "ok";
}

export function isInFirstCopy({ volumes }: Pick<Mirror, "volumes">): boolean {
  return volumes.length === 0 || volumes.some(({ copied }) => !copied);
}

export function isBehind({ lagSeconds = 0, settings }: Omit<Mirror, "state">): boolean {
  return lagSeconds > settings.rpoSeconds!;
}

/** The settings that mean something in the mode, with the RPO that is in force. */
export function optionsOf(settings: MirrorSettings): MirrorOptions {
  const { mode, everyMs, timeoutMs, isStrict, dataPackets, repairPackets } = settings;
  // An async mirror lags by one interval plus the time of a resync, which may be another interval.
  const rpoMs = settings.rpoMs || (mode === "async" ? 2 * everyMs : 0) + lagSlackMs;
  return {
    mode,
    ...(mode === "async" && { everySeconds: Math.ceil(everyMs / 1000) }),
    ...(isSynchronous(mode) && !isStrict && { timeoutSeconds: Math.ceil(timeoutMs / 1000) }),
    ...(isSynchronous(mode) && { strict: isStrict }),
    rpoSeconds: Math.ceil(rpoMs / 1000),
    bytesPerSecondMax: settings.rateBytes,
    ...(mirrorModes[mode].hasFec && { fec: { dataPackets, repairPackets } }),
  };
}

function atRiskText(record: MirrorRecord, lagMs: number | null): string {
  const { role, settings, members, isProtected } = record;
  if (role === "fenced" && record.isSplitBrain) return "all that the other site has written alone";
  if (lagMs === null) return "everything, until the first copy is complete";
  const promised = settings.mode === "network-sync" ? "almost no" : "no";
  const recent = `the writes of the last ${durationText(Math.max(1000, lagMs))}`;
  if (members.some(({ isCopied }) => !isCopied)) return `${recent}, and volumes not yet copied`;
  // A reverted primary makes the secondary ask for all data, although that has lost none.
  if (role === "primary" && record.mayHaveReverted) return recent;
  if (record.isRefilling) return `${recent}, and what the secondary says that it has lost`;
  if (!isSynchronous(settings.mode)) return recent;
  // Only the primary knows whether it has begun to answer without the secondary.
  if (role === "secondary") return `at most ${recent}`;
  return isProtected ? `${promised} answered write` : recent;
}

function resyncView(resync: NonNullable<MirrorReport["resync"]>, fault: string) {
  const { doneBytes, totalBytes, elapsedMs } = resync;
  const bytesPerSecond = Math.round((doneBytes / Math.max(1, elapsedMs)) * 1000);
  const progress = progressOf(doneBytes, Math.max(0, totalBytes - doneBytes), bytesPerSecond);
  return progressView(progress, doneBytes === 0 ? fault : "");
}

export function resyncJobs(facts: MirrorFacts): Job[] {
  return mirrorViews(facts).flatMap(({ name, site, role, resync }) => {
    const what = `resyncing mirror ${name} ${role === "secondary" ? "from" : "to"} site ${site}`;
    return resync === undefined ? [] : [{ kind: "resync", state: "running", what, ...resync }];
  });
}
