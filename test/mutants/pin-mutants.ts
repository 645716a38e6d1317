import { inFile, type Mutant } from "./mutant.ts";

/** Each mutant breaks one rule by which the pinned brick of a volume has a full copy of it. */
export const pinMutants: readonly Mutant[] = [
  ...inFile("brick/volume/chunks/pin-writes.test.ts", [
    {
      name: "a write does not wait for the pinned brick",
      file: "brick/volume/chunks/chunk-writer.ts",
      text: "if (isEnough(storing.stored) && pin === null) {",
      instead: "if (isEnough(storing.stored)) {",
      scenario: "a write waits for a pinned brick that is slow, but not for one that is down",
    },
    {
      name: "small data are sent with the map, although the pinned brick has no replica of it",
      file: "brick/volume/gateway/piece-write.ts",
      text: "if (pin !== null && !replicas.includes(pin)) return false;",
      instead: "if (pin !== null && replicas.length === 0) return false;",
      scenario: "the pinned brick takes one of the copies of every chunk, large or small",
    },
  ]),
  ...inFile("brick/upkeep/gc/mark-page.test.ts", [
    {
      name: "the copy on the pinned brick counts as surplus",
      file: "brick/cluster/placement/redundancy.ts",
      text: "all.filter((brick) => pins.includes(brick));",
      instead: "all.filter((brick) => pins.includes(brick) && copies === 0);",
      scenario: "a pinned copy is never dropped as surplus, even while its brick is down",
    },
  ]),
  ...inFile("brick/upkeep/copies/copy-walk.test.ts", [
    {
      name: "a pinned brick counts as complete although an entry was missed",
      file: "brick/upkeep/copies/copy-walk.ts",
      text: "[this.backlog, this.#found])",
      instead: "[this.#found])",
      scenario: "a write that misses a copy counts until a scan that began later has ended",
    },
  ]),
  ...inFile("control/planning/pin-places.test.ts", [
    {
      name: "the map forgets a pinned brick that is away",
      file: "control/state/shards/shard-commands.ts",
      text: "return chain.length === 0 && holdsReplica(shard, brick) ? [{ brick, view: oldest.view }] : [];",
      instead: "return [];",
      scenario:
        "a pinned brick's replicas are replaced during a long outage, and restored on return",
    },
  ]),
  ...inFile("control/state/volumes/pin-commands.test.ts", [
    {
      name: "a drain empties a pinned copy without a word",
      file: "control/state/bricks/brick-commands.ts",
      text: "withBrick(withoutPinsOn(state, number), draining)",
      instead: "withBrick(state, draining)",
      scenario: "draining a brick unpins its volumes, and warns that their pinned copy ends",
    },
    {
      name: "a volume keeps a removed brick as its pinned brick",
      file: "control/state/bricks/brick-commands.ts",
      text: "const unpinned = withoutPinsOn(state, number);",
      instead: "const unpinned = number === 0 ? withoutPinsOn(state, number) : state;",
      scenario: "removing a brick unpins its volumes, including deleted ones",
    },
  ]),
  ...inFile("test/sim/upkeep/compaction.test.ts", [
    {
      name: "grains are rewritten without the pinned brick",
      file: "brick/cluster/placement/redundancy.ts",
      text: "pins: [...new Set(all.flatMap(({ pins }) => pins))]",
      instead: "pins: []",
      scenario: "grains are not compacted while the brick with the pinned copy is down",
    },
  ]),
];
