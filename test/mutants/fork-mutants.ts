import { inFile, type Mutant } from "./mutant.ts";

const yields = "a fork without a commit yields to the replica that has the lost entries";
const missedWrite =
  "a machine that has missed a write waits, and status says what it would cost to go on";
const unanswered = "a write that was never answered stays as it was read, whichever machine has it";

/** Bugs in how replicas agree on one history after flushed writes or whole bricks were lost. */
export const forkMutants: readonly Mutant[] = [
  ...inFile("test/sim/rules/lost-flushes.test.ts", [
    {
      name: "fork: a replica follows a primary that lacks its commits",
      file: "brick/map/replica/backup-replica.ts",
      text: "if (forkOp !== null) {",
      instead: "if (false) {",
      scenario: "a replica that starts with the primary gives back the writes that it lost",
    },
    {
      name: "fork: a returning replica keeps its abandoned records",
      file: "brick/map/replica/backup-replica.ts",
      text: "forkOp);\n    startAfresh(replica);",
      instead: "forkOp);",
      scenario: "a replica that returns later takes the history with which the shard has gone on",
    },
  ]),
  ...inFile("test/sim/rules/torn-writes.test.ts", [
    {
      name: "torn write: a flipped bit counts as one",
      file: "brick/store/store.ts",
      text: "superblock.damaged || isTailDamaged ||",
      instead: "superblock.damaged ||",
      scenario: "a replica with a flipped bit in its last write waits for the intact one",
    },
    {
      name: "torn write: its replica leads although another log is longer",
      file: "brick/map/replica/backup-replica.ts",
      text: "if (payload.isTorn && ",
      instead: "if (false && ",
      scenario: "damage that looks like a torn write loses nothing if all replicas start",
    },
  ]),
  ...inFile("test/sim/rules/fallback.test.ts", [
    {
      name: "fallback: a write does not outdate it",
      file: "brick/map/replica/fallback.ts",
      text: "return { commitOp: logEnd.op, fencesToOp: op };",
      instead: "return { commitOp: durableOp, fencesToOp: op };",
      scenario: "a write waits until the cluster state knows that the other machine misses it",
    },
    {
      name: "fallback: an outdated replica leads unasked",
      file: "brick/map/replica/fallback.ts",
      text: "!acceptsLoss || ",
      instead: "",
      scenario: missedWrite,
    },
    {
      name: "fallback: a replica keeps a write that was read as absent",
      file: "brick/map/replica/fallback.ts",
      text: "alone({ ...report, lastOp }",
      instead: "alone(report",
      scenario: unanswered,
    },
    {
      name: "fallback: hosts read before the end of the log is noted",
      file: "brick/map/replica/look-up.ts",
      text: " || !isLogEndNoted(replica)",
      instead: "",
      scenario: "a read waits until the cluster state knows where the inherited log ends",
    },
    {
      name: "fallback: the generations of snapshots are not begun again",
      file: "brick/map/replica/primary.ts",
      text: "view.hasFallenBack ?",
      instead: "false ?",
      scenario: "a snapshot that the returning machine has missed keeps its content",
    },
    {
      name: "fallback: what a stand-in has logged is given up",
      file: "brick/map/replica/fallback.ts",
      text: "const older = isMerged",
      instead: "const older = false",
      scenario:
        "after a long absence, going on with a loss gives up only what the machine has missed",
    },
  ]),
  ...inFile("brick/log/replay.test.ts", [
    {
      name: "torn write: a sector of zeros hides a flipped bit",
      file: "brick/log/torn-write.ts",
      text: "&& isOneBitOff(bad)",
      instead: "&& false",
      scenario: "one flipped bit in the last batch is never taken for a torn write",
    },
  ]),
  ...inFile("brick/map/map-cluster-faults.test.ts", [
    {
      name: "fork: a history without a commit wins",
      file: "brick/map/replica/backup-replica.ts",
      text: "commitOp <= forkOp ||",
      instead: "",
      scenario: yields,
    },
    {
      name: "fork: pending entries hide it from the primary",
      file: "brick/map/replica/primary.ts",
      text: "Math.min(matchOp, metadata.lastOp)",
      instead: "metadata.lastOp",
      scenario: yields,
    },
    {
      name: "fork: a recovery continues the newest log",
      file: "brick/map/replica/merge-plan.ts",
      text: "const newest = winnerOf(reports);",
      instead: "const newest = newestOf(reports);",
      scenario: yields,
    },
    {
      name: "fork: an emptied member vouches for an empty shard",
      file: "brick/map/replica/merge-plan.ts",
      text: "accepted > 0 &&",
      instead: "",
      scenario: "a replica that has discarded its fork recovers no empty shard",
    },
  ]),
  ...inFile("test/sim/bricks/lost-data.test.ts", [
    {
      name: "fork: a silent stand-in vouches for an empty shard",
      file: "brick/map/replica/merge-plan.ts",
      text: "tookPartIn(view, report)",
      instead: "true",
      scenario: "a stand-in that has never heard from its primary recovers no empty shard",
    },
    {
      name: "fork: a stand-in vouches for what it held long ago",
      file: "brick/map/replica/merge-plan.ts",
      text: "accepted >= view || members.includes(brick)",
      instead: "true",
      scenario: "a stand-in that held the shard while it was empty recovers no empty shard",
    },
  ]),
  ...inFile("test/sim/bricks/outdated-replica.test.ts", [
    {
      name: "fork: an outdated replica goes on after the current ones were removed",
      file: "brick/map/replica/merge-plan.ts",
      text: "silent === undefined ?",
      instead: "true ?",
      scenario: "with five bricks, only a rescue reads an outdated replica",
    },
    {
      name: "fork: a removal does not name the volumes that would stay unavailable",
      file: "control/health/safety.ts",
      text: "if (waiting.length > 0) {",
      instead: "if (false) {",
      scenario: "with five bricks, only a rescue reads an outdated replica",
    },
  ]),
  ...inFile("brick/map/replica/merge-plan.test.ts", [
    {
      name: "fork: a view with only a damaged reporter is skipped",
      file: "brick/map/replica/merge-plan.ts",
      text: "      if (!sound.some((report) => bricks.includes(report.brick))) {",
      instead: "      if (sound.length === 0) {",
      scenario:
        "if a view has only damaged replicas, recovery waits until all bricks have reported",
    },
    {
      name: "fork: a view that the chain omits needs no report",
      file: "brick/map/replica/merge-plan.ts",
      text: "areAllListed ? later : views",
      instead: "later",
      scenario:
        "a view whose bricks are all gone stops a recovery, unless a reporter came after it",
    },
  ]),
];
