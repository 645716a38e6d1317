import { inFile, type Mutant } from "./mutant.ts";

const taker = "a snapshot of two volumes is crash-consistent despite failed and repeated attempts";

const held = "while a snapshot delays acknowledgements, no read reveals a new write";

const goneBack = "a rollback is visible at every portal, and can be undone";

/**
 * Bugs by which a snapshot would be no recovery point: it has a write, and lacks what led to it.
 */
export const cutMutants: readonly Mutant[] = [
  ...inFile("brick/volume/attach/snapshot-taker.slow.test.ts", [
    {
      name: "shards are cut before all gateways hold their answers",
      file: "brick/volume/attach/attach-messages.ts",
      text: 'export const cutSteps = ["hold", "cut", "confirm"] as const;',
      instead: 'export const cutSteps = ["cut", "hold", "confirm"] as const;',
      scenario: taker,
    },
    {
      name: "nobody asks whether answers were held until the end",
      file: "brick/volume/attach/snapshot-taker.ts",
      text: "        return isDone\n",
      instead: '        return isDone || step === "confirm"\n',
      scenario: taker,
    },
    {
      name: "answers go out while shards are cut",
      file: "brick/volume/gateway/answer-hold.ts",
      text: "if (this.isHolding) this.#answers.push(give);",
      instead: "if (this.#answers === null) this.#answers = [give];",
      scenario: taker,
    },
    {
      name: "shards are cut while an atomic write is on its way between two of them",
      file: "brick/volume/gateway/answer-hold.ts",
      text: "if (this.#crossingCount === 0) this.#settled();",
      instead: "this.#settled();",
      scenario: taker,
    },
    {
      name: "an atomic write sets out while shards are cut",
      file: "brick/volume/gateway/answer-hold.ts",
      text: "    if (this.#hold !== null) {\n",
      instead: "    if (this.#hold !== null && this.#crossingCount < 0) {\n",
      scenario: taker,
    },
    {
      name: "a second try goes on with the shards that the first one has cut",
      file: "control/state/snapshots/snapshot-commands.ts",
      text: 'if (!("by" in known)) return',
      instead: 'if (!("by" in known) || known.by.boot === by.boot) return',
      scenario: taker,
    },
  ]),
  ...inFile("control/state/snapshots/snapshot-commands.test.ts", [
    {
      name: "the end of an earlier try makes the next one a snapshot",
      file: "control/state/snapshots/snapshot-commands.ts",
      text: "its !== (generation ?? its);",
      instead: "its !== (generation && its);",
      scenario: "taking a snapshot is idempotent by id, and a retry supersedes a pending attempt",
    },
    {
      name: "two snapshots cut a volume at the same time",
      file: "control/state/snapshots/snapshot-commands.ts",
      text: "  if (isBeingCut) return",
      instead: "  if (isBeingCut && name === uuid) return",
      scenario: "a volume has one pending snapshot at a time, and an aborted one leaves nothing",
    },
  ]),
  ...inFile("brick/volume/gateway/answer-hold.test.ts", [
    {
      name: "a gateway that vouched for one try vouches for the next one",
      file: "brick/volume/gateway/answer-hold.ts",
      text: "return this.#confirmed === generation;",
      instead: "return this.#confirmed > 0;",
      scenario: "confirming an earlier snapshot attempt does not confirm the next one",
    },
  ]),
  ...inFile("brick/volume/gateway/volume-cut.test.ts", [
    {
      name: "a gateway whose lease is over vouches for a snapshot",
      file: "brick/volume/gateway/volume-cut.ts",
      text: " && isLeased;",
      instead: " && (isLeased || true);",
      scenario: "a gateway whose lease has expired does not confirm a snapshot",
    },
    {
      name: "a read tells of a write whose answer is held",
      file: "brick/volume/gateway/gateway-reads.ts",
      text: "return this.attached.ranges.isBeingWritten(this.offsetBytes, this.#endBytes);",
      instead: "return false;",
      scenario: held,
    },
    {
      name: "the allocation tells of a write whose answer is held",
      file: "brick/volume/gateway/gateway-allocation.ts",
      text: "    await new Promise<void>((resolve) => this.#attached.hold.answer(resolve));\n",
      instead: "",
      scenario: held,
    },
    {
      name: "shards are cut while one owes another a part of an atomic write",
      file: "brick/volume/gateway/volume-cut.ts",
      text: "this.#crossShardWrites.whenAllClear(settled);",
      instead: "settled();",
      scenario: "a snapshot starts only once no cross-shard write is unfinished",
    },
    {
      name: "a copy passes the cut of its source",
      file: "brick/volume/gateway/copy-lookup.ts",
      text: "(volumes[uuid]?.generation ?? Infinity) <= generation",
      instead: "(volumes[uuid]?.generation ?? Infinity) < 0",
      scenario: "a copy from a volume with a pending snapshot waits until the snapshot is ready",
    },
    {
      name: "a copy passes a cut of its source that its brick has not heard of",
      file: "brick/volume/gateway/copy-lookup.ts",
      text: "if (volume !== undefined && generation > volume.generation) return true;",
      instead: "",
      scenario: "a copy from a volume with a pending snapshot waits until the snapshot is ready",
    },
  ]),
  ...inFile("brick/volume/portal/volumes.test.ts", [
    {
      name: "a brick serves a volume that it has handed over until it hears of that",
      file: "brick/volume/attach/attachments.ts",
      text: "if (moved.ok || moved.fault",
      instead: "if (!moved.ok && moved.fault",
      scenario: "a brick stops serving a volume that it handed over, even if its state is stale",
    },
  ]),
  ...inFile("test/sim/snapshots/snapshots.test.ts", [
    {
      name: "a volume that was rolled back keeps its old gateway",
      file: "brick/volume/attach/attachments.ts",
      text: "else if (volume.branch !== gateway.attached.branch) this.onFenced(gateway.epoch);",
      instead: "",
      scenario: goneBack,
    },
  ]),
  ...inFile("test/sim/upkeep/repair.test.ts", [
    {
      name: "repair ignores what only snapshots hold",
      file: "brick/upkeep/copies/copy-job.ts",
      text: "wanted.copies === 0",
      instead: "!Object.values(state.volumes).some((it) => it.branch === record.branch)",
      scenario: "data that only a snapshot holds is rebuilt after a brick is lost",
    },
  ]),
];
