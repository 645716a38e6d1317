import { type ClusterState, keptVolumes } from "../../../brick/cluster/cluster-state.ts";
import { lostShards, shardLosses, volumesIn } from "../../../brick/cluster/losses.ts";
import type { Command } from "../commands.ts";
import type { EventDraft } from "../events.ts";

const causes: ReadonlySet<Command["type"]> = new Set([
  "noteLossCheck",
  "brickFailed",
  "removeBrick",
  "expelBricks",
  "deleteVolume",
  "destroyVolume",
]);
const volumesNamedMax = 8;

/** Events for each volume that has lost data, and for when no loss remains. */
export function lossEvents(
  before: ClusterState,
  after: ClusterState,
  command: Command,
): EventDraft[] {
  if (!causes.has(command.type)) return [];
  const had = new Set(volumesWithLoss(before));
  const more = volumesWithLoss(after).filter((name) => !had.has(name));
  const events = more.slice(0, volumesNamedMax).map((name): EventDraft => {
    const text = `volume ${name} or its history has lost data: \`endisk status\` shows the details`;
    return { severity: "critical", kind: "data_lost", subject: `volume ${name}`, text };
  });
  if (!hasLoss(before) || hasLoss(after)) return events;
  const text = "no volume or snapshot lacks data any more";
  return [{ severity: "info", kind: "loss_cleared", subject: "cluster", text }];
}

function hasLoss(state: ClusterState): boolean {
  const isRead = shardLosses(state).some(({ branches }) => branches.length > 0);
  return isRead || volumesWithLoss(state).length > 0;
}

function volumesWithLoss(state: ClusterState): string[] {
  const branches = new Set(
    shardLosses(state).flatMap((loss) => loss.branches.map(({ branch }) => branch)),
  );
  const lost = lostShards(state);
  if (branches.size + lost.length === 0) return [];
  // Also find volumes through their snapshots, which a rollback leaves in an older line of history.
  const uuids = new Set(
    state.snapshots.flatMap(({ volumes }) =>
      Object.keys(volumes).filter((uuid) => branches.has(volumes[uuid]!.branch)),
    ),
  );
  for (const { uuid } of volumesIn(state, lost)) uuids.add(uuid);
  return keptVolumes(state)
    .filter(({ uuid, branch }) => uuids.has(uuid) || branches.has(branch))
    .map(({ name }) => name);
}
