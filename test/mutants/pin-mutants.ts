import { inFile, type Mutant } from "./mutant.ts";

/** Each mutant breaks one rule by which the home of a volume has a full copy of it. */
export const homeMutants: readonly Mutant[] = [
  ...inFile("brick/volume/chunks/pin-writes.test.ts", [
    {
      name: "a write does not wait for the home",
      file: "brick/volume/chunks/chunk-writer.ts",
      text: "if (isEnough(storing.stored) && home === null) {",
      instead: "if (isEnough(storing.stored)) {",
      scenario: "a write waits for a home that is slow, but not for one that is down",
    },
    {
      name: "a write waits for a home that has no room",
      file: "brick/volume/chunks/chunk-writer.ts",
      text: "return hasRefused ? null : home;",
      instead: "return hasRefused && storing.stored.length === 0 ? null : home;",
      scenario: "a write does not wait for a home without room",
    },
    {
      name: "small data are sent with the map, although the home has no replica of it",
      file: "brick/volume/gateway/piece-write.ts",
      text: "if (home !== null && !replicas.includes(home)) return false;",
      instead: "if (home !== null && replicas.length === 0) return false;",
      scenario: "the home takes one of the copies of every chunk, large or small",
    },
  ]),
  ...inFile("brick/upkeep/gc/mark-page.test.ts", [
    {
      name: "the copy at home counts as surplus",
      file: "brick/upkeep/gc/mark-page.ts",
      text: "const atHome = staying.filter((brick) => homes.has(brick));",
      instead: "const atHome = staying.filter((brick) => homes.has(brick) && copies === 0);",
      scenario: "the copy at a volume's home is never the surplus one, present or away",
    },
  ]),
  ...inFile("brick/upkeep/pin/pin-walk.test.ts", [
    {
      name: "a home counts as complete although an entry was missed",
      file: "brick/upkeep/pin/pin-walk.ts",
      text: "return this.shareOf(volume)?.leftBytes === 0 && !this.#missed.has(volume);",
      instead: "return this.shareOf(volume)?.leftBytes === 0;",
      scenario: "a survey that may have passed a new entry is repeated",
    },
    {
      name: "homes do not fetch what was written without them",
      file: "brick/upkeep/pin/pin-walk.ts",
      text: "if (!isThere && isHomeOpen) this.#canFetch = true;",
      instead: "if (!isThere && isHomeOpen) this.#canFetch = false;",
      scenario: "a home is complete once a survey has found everything there",
    },
  ]),
  ...inFile("control/planning/pin-places.test.ts", [
    {
      name: "the home gets no replica of the map",
      file: "control/planning/view-planner.ts",
      text: "if (homes.length === 0) return order;",
      instead: "if (homes.length < 9) return order;",
      scenario: "the home gets a replica of the volume's shards, beside the gateway",
    },
    {
      name: "the map forgets a home that is away",
      file: "control/state/shard-commands.ts",
      text: "return chain.length === 0 && holdsReplica(shard, brick) ? [{ brick, view: oldest.view }] : [];",
      instead: "return [];",
      scenario: "a home that is away for long is awaited, and returns with the records that it has",
    },
  ]),
  ...inFile("control/state/pin-commands.test.ts", [
    {
      name: "a volume keeps a removed brick as its home",
      file: "control/state/brick-commands.ts",
      text: "const homeless = withoutHomesOn(state, number);",
      instead: "const homeless = number === 0 ? withoutHomesOn(state, number) : state;",
      scenario: "a home that is removed is no home any more, also of a deleted volume",
    },
  ]),
  ...inFile("test/sim/defrag.test.ts", [
    {
      name: "grains are rewritten without the home",
      file: "brick/upkeep/rewrite/grain-rewriter.ts",
      text: "const homes = [...new Set(all.map(({ brick }) => brick))];",
      instead: "const homes = all.slice(0, 0).map(({ brick }) => brick);",
      scenario:
        "grains stay as they are while the volume's home is away: it has only the old chunks",
    },
  ]),
  ...inFile("test/sim/rules/recovery.test.ts", [
    {
      name: "a home that was away for long drops its records of the map",
      file: "brick/map/map-service.ts",
      text: "if (isNews && !inChain && !isAwaited && (facts.lastOp > 0 || facts.baseOp > 0)) {",
      instead: "if (isNews && !inChain && (facts.lastOp > 0 || facts.baseOp > 0)) {",
      scenario: "a home away for long keeps its records, except for what was unmapped meanwhile",
    },
  ]),
];
