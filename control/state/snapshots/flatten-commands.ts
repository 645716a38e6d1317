import { historyOf } from "../../../brick/cluster/branches.ts";
import {
  type ClusterState,
  keptVolumes,
  type Point,
  type VolumeRecord,
} from "../../../brick/cluster/cluster-state.ts";
import {
  type Flattening,
  flattened,
  flattenedCount,
  flattenFromCount,
  flatteningOf,
} from "../../../brick/cluster/flattening.ts";
import { lossChecksOf } from "../../../brick/cluster/losses.ts";
import { type Applied, done, refuse } from "../command-result.ts";
import { type CommandIn, counter, id128, leaderCommand, plainCommand } from "../command-row.ts";
import { withLossCheckDue } from "../shards/loss-commands.ts";
import { withEach } from "../tables.ts";

/** Shortens long lists of origins (brick/cluster/flattening.ts). No operator takes part in it. */

/** The most flattenings at one time. Further ones wait for their turn. */
const flatteningsMax = 64;

export const flattenCommands = {
  /** Begins to flatten the longest list of origins of the volume, its snapshots and its journal. */
  beginFlattening: leaderCommand(beginFlattening, { uuid: id128 }),
  /** The shard has committed all records of the merged branch. The last shard ends the work. */
  noteFlattened: plainCommand(noteFlattened, { branch: counter, shard: counter }),
};
type CommandOf<Type> = CommandIn<typeof flattenCommands, Type>;

/** The leader asks in every review, and most new states have changed none of these tables. */
const checked = new WeakMap<object, { readonly tables: readonly unknown[]; uuids: string[] }>();

/** The flattenings to begin now: in each family of clones, that of the longest list. */
export function flatteningsDue(state: ClusterState): CommandOf<"beginFlattening">[] {
  const { volumes, deleted, snapshots, journals, flattenings = null } = state;
  const tables = [deleted, snapshots, journals, flattenings];
  let known = checked.get(volumes);
  if (known === undefined || known.tables.some((table, at) => table !== tables[at])) {
    const deep = keptVolumes(state)
      .map((volume) => ({ uuid: volume.uuid, origins: longestOrigins(state, volume) }))
      .filter(({ origins }) => obstacleOf(state, origins) === null)
      .sort((a, b) => b.origins.length - a.origins.length);
    const families = Map.groupBy(deep, ({ origins }) => origins.at(-1)!.branch);
    known = { tables, uuids: [...families.values()].map(([longest]) => longest!.uuid) };
    checked.set(volumes, known);
  }
  return known.uuids.slice(0, flatteningsMax).map((uuid) => ({ type: "beginFlattening", uuid }));
}

export function longestOrigins(state: ClusterState, volume: VolumeRecord): readonly Point[] {
  const longer = (a: readonly Point[], b: readonly Point[]) => (b.length > a.length ? b : a);
  return historyOf(state, volume).reduce((a, { origins }) => longer(a, origins), volume.origins);
}

function obstacleOf({ flattenings }: ClusterState, origins: readonly Point[]): string | null {
  if (origins.length < flattenFromCount) return "its chain of clones is short";
  if (flatteningOf(flattenings, origins) !== undefined) return "that has begun already";
  return (flattenings?.length ?? 0) < flatteningsMax ? null : "too many others are being flattened";
}

function beginFlattening(state: ClusterState, { uuid }: CommandOf<"beginFlattening">): Applied {
  const volume = keptVolumes(state).find((kept) => kept.uuid === uuid);
  if (volume === undefined) {
    return refuse(state, "unknown", `cannot flatten volume ${uuid}: there is none`);
  }
  const origins = longestOrigins(state, volume);
  const obstacle = obstacleOf(state, origins);
  if (obstacle !== null) {
    return refuse(state, "not_now", `cannot flatten volume ${volume.name}: ${obstacle}`);
  }
  const branch = state.branchNext;
  const begun = { branch, origins: origins.slice(-flattenedCount), shardsLeft: volume.shards };
  const flattenings = [...(state.flattenings ?? []), begun];
  return done({ ...state, flattenings, branchNext: branch + 1 }, branch);
}

/** Committed records survive every change of the view, so a former primary's word counts too. */
function noteFlattened(state: ClusterState, command: CommandOf<"noteFlattened">): Applied {
  const { branch, shard } = command;
  const { flattenings = [], ...rest } = state;
  const flattening = flattenings.find((other) => other.branch === branch);
  if (!flattening?.shardsLeft.includes(shard)) {
    return refuse(state, "no_change", `branch ${branch} is not being merged in shard ${shard}`);
  }
  const shardsLeft = flattening.shardsLeft.filter((other) => other !== shard);
  if (shardsLeft.length > 0) {
    const at = flattenings.indexOf(flattening);
    return done({ ...state, flattenings: flattenings.with(at, { ...flattening, shardsLeft }) });
  }
  const others = flattenings.filter((other) => other !== flattening);
  const ended = { ...rest, ...(others.length > 0 && { flattenings: others }) };
  const after = withShorterOrigins(ended, flattening);
  // A loss check knows lost chunks by the records that name them, and volumes now read other
  // records.
  const hasLosses = Object.values(lossChecksOf(state).shards).some(
    ({ loss }) => loss !== undefined,
  );
  return done(hasLosses ? withLossCheckDue(after) : after);
}

/** Replaces the merged origins everywhere. Records that are not affected keep their identity. */
function withShorterOrigins(state: ClusterState, flattening: Flattening): ClusterState {
  const shortened = <T extends { readonly origins: readonly Point[] }>(record: T): T => {
    const origins = flattened(record.origins, flattening);
    return origins === record.origins ? record : { ...record, origins };
  };
  const withParts = <
    T extends ClusterState["pendingSnapshots"][string] | ClusterState["snapshots"][number],
  >(
    snapshot: T,
  ): T => {
    const volumes = withEach(snapshot.volumes, shortened);
    return volumes === snapshot.volumes ? snapshot : { ...snapshot, volumes };
  };
  return {
    ...state,
    volumes: withEach(state.volumes, shortened),
    deleted: withEach(state.deleted, shortened),
    snapshots: state.snapshots.map(withParts),
    pendingSnapshots: withEach(state.pendingSnapshots, withParts),
    journals: withEach(state.journals, (journal) => {
      const lines = journal.lines.map(shortened);
      return lines.every((line, at) => line === journal.lines[at])
        ? journal
        : { ...journal, lines };
    }),
  };
}
