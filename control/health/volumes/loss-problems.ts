import {
  type ClusterState,
  keptVolumes,
  type SnapshotRecord,
  volumeByUuid,
} from "../../../brick/cluster/cluster-state.ts";
import {
  hasUnnamedLoss,
  isLossCheckDue,
  isShardLost,
  lostShards,
  shardLosses,
  volumesIn,
} from "../../../brick/cluster/losses.ts";
import {
  type BranchLoss,
  type ByteRange,
  bytesIn,
  joinedRanges,
} from "../../../brick/cluster/records/loss-records.ts";
import { mirrorOf } from "../../../brick/cluster/records/mirrors.ts";
import { sizeText } from "../../../brick/metrics/size-text.ts";
import { bricksText, counted, listText } from "../../state/counted-text.ts";
import { mirrorUsing } from "../../state/mirrors/mirror-rules.ts";
import { lossPrefix } from "../../state/values.ts";
import { ofAllVolumes } from "../concerns.ts";
import { causesOf, diskOf, type Finding, type HealthInput, notedAt } from "../health-input.ts";
import { downBricks } from "../safety.ts";
import { riddanceText } from "./copy-limit.ts";

/** Reports data that has no copy left, as one problem for each volume. */

const rangesNamedMax = 16;
const snapshotsNamedMax = 8;

export function lossProblems(facts: HealthInput): Finding[] {
  return [lostMaps, lostChunks, incompleteCopies, lastCopies].flatMap((find) => find(facts));
}

/** A cache, because a loss makes status ask for the snapshots of every volume. */
const snapshotIndexes = new WeakMap<object, Map<string, [string, SnapshotRecord][]>>();

function snapshotsOf({ snapshots }: ClusterState, uuid: string): SnapshotRecord[] {
  if (!snapshotIndexes.has(snapshots)) {
    const pairs = snapshots.flatMap((snapshot) =>
      Object.keys(snapshot.volumes).map((member): [string, SnapshotRecord] => [member, snapshot]),
    );
    snapshotIndexes.set(
      snapshots,
      Map.groupBy(pairs, ([member]) => member),
    );
  }
  return (snapshotIndexes.get(snapshots)!.get(uuid) ?? []).map(([, snapshot]) => snapshot);
}

function lastCopies({ state }: HealthInput): Finding[] {
  return state.snapshots.flatMap(({ name: snapshot, lostAtPrimary = [] }) =>
    lostAtPrimary.flatMap((uuid): Finding | [] => {
      const name = volumeByUuid(state, uuid)?.name;
      if (name === undefined || mirrorOf(state, uuid)) return [];
      return {
        code: "mirror_last_copy",
        concerns: { volumes: [uuid] },
        subject: `volume ${name}`,
        what: `volume ${name} has left its mirror and may be the last whole copy: the primary has lost a part of its address map`,
        sinceMs: 0,
        doing: `the mirror's other volumes go on, so they may be newer; snapshot ${snapshot} keeps the state from before`,
        advice: `fail the mirror over to this site, roll volumes that must match ${name} back to that snapshot, and run \`endisk mirror set MIRROR --add ${name}\`; or delete the snapshot to end this warning`,
      };
    }),
  );
}

function incompleteCopies({ state }: HealthInput): Finding[] {
  const incomplete = Object.values(state.volumes).filter(({ isIncomplete }) => isIncomplete);
  return incomplete.map(({ name, uuid }) => ({
    code: "data_incomplete",
    concerns: { volumes: [uuid] },
    subject: `volume ${name}`,
    what: `volume ${name} is a copy that its mirror has never completed`,
    sinceMs: 0,
    doing: "what has not arrived reads as zeros, and without an error",
    advice:
      "copy out what is of use and delete it, or let a mirror complete it with `endisk site offer`",
  }));
}

/** Reports that END is still checking for lost data, after disk damage or the loss of a brick. */
export function doubtProblems({ state }: HealthInput): Finding[] {
  const due = state.shards.filter(
    (shard, at) => isLossCheckDue(state, at) && !isShardLost(state, shard),
  );
  if (due.length === 0 && !hasUnnamedLoss(state)) return [];
  const bricks = Object.values(state.bricks);
  const away = downBricks(state);
  return [
    {
      code: "data_in_doubt",
      concerns: ofAllVolumes(state),
      subject: "cluster",
      what: "it is not known yet whether all data still has a copy",
      sinceMs: 0,
      doing: `END looks for every chunk that volumes and snapshots need: ${counted(Math.max(1, due.length), "map shard")} to go`,
      advice: away.length === 0 ? "wait" : `wait, and start ${bricksText(away)} again`,
      because: [
        ...causesOf(bricks.filter(({ moving }) => moving).map(({ number }) => number)),
        ...bricks.map(({ number }) => diskOf(number)),
      ],
    },
  ];
}

/** Reports volumes that have lost all replicas of a shard of their address map. */
function lostMaps(facts: HealthInput): Finding[] {
  const { state } = facts;
  const shards = lostShards(state);
  if (shards.length === 0) return [];
  return volumesIn(state, shards).map(({ name, uuid }) => ({
    code: "data_lost",
    concerns: {
      volumes: [uuid],
      journals: [uuid],
      snapshots: snapshotsOf(state, uuid).map(({ id }) => id),
    },
    subject: `volume ${name}`,
    what: `${volumeText(state, uuid, name)} and its snapshots have lost data for good: all replicas of a part of its address map are gone`,
    sinceMs: notedAt(facts, "data_lost", `volume ${name}`),
    doing: "reads of that part fail with a medium error, and writes to it are not carried out",
    advice: `${otherSiteAdvice(state, uuid)}restore a backup as a new volume, or copy what can be read; then ${riddanceText(state, uuid)}. \`endisk rescue\` can read the folder of a removed brick`,
    isCause: [`loss in ${uuid}`],
  }));
}

function otherSiteAdvice(state: ClusterState, uuid: string): string {
  if (mirrorOf(state, uuid)) return "force a failover at its mirror's other site, or ";
  const left = Object.values(state.mirrors).some(({ lostMembers }) =>
    lostMembers?.some((member) => member.uuid === uuid && member.isCopied),
  );
  return left
    ? "it has left its mirror, whose other site keeps a copy: do what `endisk status` says there, or "
    : "";
}

function lostChunks({ state }: HealthInput): Finding[] {
  const losses = shardLosses(state).filter(({ branches }) => branches.length > 0);
  if (losses.length === 0) return [];
  const byBranch = Map.groupBy(
    losses.flatMap(({ branches }) => branches),
    ({ branch }) => branch,
  );
  const sinceMs = Math.min(...losses.map((loss) => loss.sinceMs));
  const more = losses.some(({ isPartial }) => isPartial) ? "; more is lost than can be listed" : "";
  const failed = Object.values(state.bricks).filter(({ status }) => status === "failed");
  const revive =
    failed.length === 0
      ? ""
      : `if ${bricksText(failed.map(({ number }) => number))} can still run, start it: it may have the data. Otherwise `;
  return keptVolumes(state).flatMap(({ name, uuid, branch }): Finding[] => {
    const present = (byBranch.get(branch) ?? []).map((loss) => loss.present);
    const bytes = present.reduce((sum, lost) => sum + lost.bytes, 0);
    const past = pastLoss(state, uuid, byBranch);
    if (bytes === 0 && past === null) return [];
    const volume = volumeText(state, uuid, name);
    const ranges = present.flatMap((lost) => lost.ranges);
    const own = `${volume} has lost ${sizeText(bytes)} for good, at ${rangesText(ranges, bytes)}`;
    const what = [
      ...(bytes > 0 ? [own] : []),
      ...(past === null ? [] : [`in ${past.names} of ${volume}, ${past.ranges} are lost for good`]),
    ];
    const overwrite = mendingAdvice(state, uuid);
    const advice =
      state.deleted[uuid] === undefined
        ? [...(bytes > 0 ? [overwrite] : []), ...(past?.advice ?? [])].join("; ")
        : `destroy it: \`endisk volume destroy ${uuid}\``;
    return [
      {
        code: "data_lost",
        concerns: { volumes: [uuid], ...past?.concerns },
        subject: `volume ${name}`,
        what: `${what.join("; ")}${more}`,
        sinceMs,
        doing:
          "no brick has a good copy: reads of these bytes fail with a medium error, and backups that need them fail; everything else is served",
        advice: `${revive}${advice}`,
        isCause: [`loss in ${uuid}`],
      },
    ];
  });
}

function mendingAdvice(state: ClusterState, uuid: string): string {
  const mirror = mirrorOf(state, uuid);
  const kept = snapshotsOf(state, uuid).findLast(({ name }) => name.startsWith(lossPrefix));
  const older = kept ? `; snapshot ${kept.name} may have them, perhaps out of date` : "";
  if (mirror?.role === "secondary")
    return `wait until mirror ${mirror.name} has fetched these bytes from its primary, or mend them there if it has lost them too${older}`;
  const usual = `restore the volume or the files there from a backup or an intact snapshot, or overwrite or trim these bytes${older}`;
  if (mirror === undefined) return usual;
  return `fail mirror ${mirror.name} over, if \`endisk status\` at its other site names no lost bytes: that mends both sites. Otherwise ${usual}`;
}

/** Describes the data lost from a volume's snapshots and journal; null if there is none. */
function pastLoss(state: ClusterState, uuid: string, byBranch: Map<number, BranchLoss[]>) {
  const hit = new Set<BranchLoss>();
  const lacks = (branch: number, isHit: (loss: BranchLoss) => boolean) => {
    const found = (byBranch.get(branch) ?? []).filter(isHit);
    for (const loss of found) hit.add(loss);
    return found.length > 0;
  };
  const snapshots = snapshotsOf(state, uuid).filter(({ volumes }) => {
    const { branch, generation } = volumes[uuid]!;
    return lacks(branch, ({ generations }) => generations.includes(generation));
  });
  const lines = (state.journals[uuid]?.lines ?? []).filter(({ branch }) =>
    lacks(branch, ({ isInJournal }) => isInJournal),
  );
  if (hit.size === 0) return null;
  const snapshotNames = snapshots.map(({ name }) => name);
  const list = listText(snapshotNames, snapshotsNamedMax);
  const [word, those] = snapshots.length === 1 ? ["snapshot", "that"] : ["snapshots", "those"];
  const hasSnapshots = snapshots.length > 0;
  const isOfMirror = hasSnapshots && snapshots.every(({ id }) => mirrorUsing(state, id));
  const names = [
    ...(hasSnapshots ? [`${word} ${list}`] : []),
    ...(lines.length > 0 ? ["the journal"] : []),
  ];
  const advice = [
    ...(isOfMirror ? ["wait until the mirror has deleted its snapshot"] : []),
    ...(hasSnapshots && !isOfMirror
      ? [`delete ${those} ${word}: \`endisk snapshot delete NAME\``]
      : []),
    ...(lines.length > 0
      ? ["wait until those recovery points leave the journal, or switch it off"]
      : []),
  ];
  const ranges = [...hit].flatMap(({ past }) => past.ranges);
  const unlisted = [...hit].some(({ past }) => bytesIn(past.ranges) < past.bytes);
  const text = rangesText(ranges, unlisted ? Number.POSITIVE_INFINITY : 0);
  const concerns = {
    snapshots: snapshots.map(({ id }) => id),
    journals: lines.length > 0 ? [uuid] : [],
  };
  return { names: names.join(" and "), ranges: text, advice, concerns };
}

/** Lists ranges as "bytes 0 to 4095, 65536 to 69631". Adds "and others" if some are left out. */
export function rangesText(ranges: readonly ByteRange[], bytes: number): string {
  const joined = joinedRanges(ranges);
  const named = joined.slice(0, rangesNamedMax);
  const isAll = named.length === joined.length && bytesIn(named) >= bytes;
  const list = named.map(([first, end]) => `${first} to ${end - 1}`).join(", ");
  return `bytes ${list}${isAll ? "" : " and others"}`;
}

function volumeText({ deleted, destroyed }: ClusterState, uuid: string, name: string): string {
  if (destroyed?.[uuid] !== undefined) return `destroyed volume ${name}`;
  return `${deleted[uuid] === undefined ? "" : "deleted "}volume ${name}`;
}
