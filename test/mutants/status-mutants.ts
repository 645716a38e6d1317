import { inFile, type Mutant } from "./mutant.ts";

/** Each mutant hides a loss from the operator, or makes it worse. */
export const statusMutants: readonly Mutant[] = [
  ...inFile("control/api/client/api-client.test.ts", [
    {
      name: "a change goes to all silent bricks at once",
      file: "control/api/client/api-client-io.ts",
      text: "isRead && !isQuick",
      instead: "!isQuick",
      scenario: "a read waits for all silent bricks together, and a change for one at a time",
    },
  ]),
  ...inFile("test/sim/rules/large-cluster.test.ts", [
    {
      name: "large cluster: a peer that got an acknowledgement gets no report",
      file: "control/membership/lineage-guard.ts",
      text: " || this.#peer(brick).sentTick >= sinceTick",
      instead: "",
      scenario: "in a large cluster, a brick reports to the voters and to the peers that it serves",
    },
    {
      name: "large cluster: a peer without a recent sighting accepts a clone",
      file: "control/membership/sighting.ts",
      text: 'upAt === own.address ? "sound" : "unsure"',
      instead: '"sound"',
      scenario: "in a large cluster, no peer accepts a clone, however old its last sighting is",
    },
  ]),
  ...inFile("test/sim/bricks/lost-data.test.ts", [
    {
      name: "loss: a chunk that cannot be healed begins no loss check",
      file: "brick/upkeep/repair/heal.ts",
      text: "this.#deps.suspect(key);",
      instead: "void 0;",
      scenario: "every brick reports lost data, across restarts, as long as the data is referenced",
    },
    {
      name: "loss: a shard goes on from before a hole in all its logs",
      file: "brick/map/replica/merge-plan.ts",
      text: "if (history.endOp < committedOp)",
      instead: "if (history.endOp < 0 * committedOp)",
      scenario:
        "if all replicas of a shard lose the same record, status names the volumes affected",
    },
    {
      name: "loss: a new primary does not look at recorded losses",
      file: "brick/upkeep/loss/loss-check.ts",
      text: "noted?.loss !== undefined || ",
      instead: "",
      scenario: "single-copy data is unavailable while its brick is down, and lost on removal",
    },
    {
      name: "loss: the removal of a brick begins no loss check",
      file: "control/state/bricks/brick-commands.ts",
      text: "moving ? withLossCheckDue(unpinned) : unpinned",
      instead: "unpinned",
      scenario: "single-copy data is unavailable while its brick is down, and lost on removal",
    },
    {
      name: "loss: a brick is removed without a look at its chunks",
      file: "control/api/bricks/brick-removal.ts",
      text: "lost ? await riskOfLoss",
      instead: "false ? await riskOfLoss",
      scenario: "the brick with the only good copy is removed only with --accept-loss",
    },
    {
      name: "loss: the last replicas of a shard are given up after a day",
      file: "control/state/bricks/brick-commands.ts",
      text: "if (isAwaited(state, brick.number)) {",
      instead: "if (false) {",
      scenario: "the bricks of an unavailable shard are never declared lost automatically",
    },
    {
      name: "loss: a lost shard begins again under its volume",
      file: "control/state/shards/loss-commands.ts",
      text: "if (volume !== undefined) {",
      instead: "if (false) {",
      scenario: "a lost shard is reported with its volumes, and is reset once they are destroyed",
    },
  ]),
  ...inFile("test/sim/verbs/force-quorum.test.ts", [
    {
      name: "force: the brick that is asked leads, however old its log",
      file: "control/node/force-quorum.ts",
      text: "b.lastTerm - a.lastTerm || b.lastIndex - a.lastIndex",
      instead: "Number(b.brick === self) - Number(a.brick === self)",
      scenario: "force-quorum keeps the newest Raft log among the survivors",
    },
    {
      name: "force: generations go on where the survivor's log ends",
      file: "control/state/bricks/force-commands.ts",
      text: "volume.generation + counterLeap",
      instead: "volume.generation",
      scenario:
        "force-quorum does not reuse a snapshot generation that the surviving Raft log lacks",
    },
    {
      name: "force: branches go on where the survivor's log ends",
      file: "control/state/bricks/force-commands.ts",
      text: "branchNext + counterLeap",
      instead: "branchNext",
      scenario: "after force-quorum, a new volume does not inherit the data of a forgotten volume",
    },
    {
      name: "force: survivors stop calling the expelled bricks",
      file: "control/control.ts",
      text: "if (this.#expelled().includes(number)) {",
      instead: "if (false) {",
      scenario: "an old majority that returns after force-quorum is expelled and reported",
    },
    {
      name: "force: an expelled brick starts again",
      file: "control/node/brick-node.ts",
      text: "await refuseIfExpelled(machine, self);",
      instead: "",
      scenario: "an old majority that returns after force-quorum is expelled and reported",
    },
  ]),
  ...inFile("test/sim/engine/status-watch.test.ts", [
    {
      name: "status: data are always called safe",
      file: "control/api/admin/cluster-status.ts",
      text: "noLeader === undefined && isDataSafe(input, problems)",
      instead: "true",
      scenario: "status does not call data safe while its only copy is on a brick that is down",
    },
  ]),
  ...inFile("test/sim/verbs/force-quorum.test.ts", [
    {
      name: "force: the risks leave out an earlier loss",
      file: "control/node/force-quorum.ts",
      text: "(isRepairing ? 1 : copiesLeft(state, volume))",
      instead: "volume.copies",
      scenario: "force-quorum warns of data that is under-replicated since an earlier loss",
    },
    {
      name: "force: a brick without a quorum forgets its accounts",
      file: "control/api/admin/admin.ts",
      text: "control.loggedState().accounts",
      instead: "control.state().accounts",
      scenario: "a brick that restarts without a quorum still knows the API tokens",
    },
  ]),
];
