import { inFile, type Mutant } from "./mutant.ts";

/** Each mutant breaks one rule of how a volume gets more copies, or fewer. */
export const protectionMutants: readonly Mutant[] = [
  ...inFile("test/sim/volumes/protect.test.ts", [
    {
      name: "repair does not look again when a volume wants more copies",
      file: "brick/upkeep/repair/repair-plan.ts",
      text: 'return [...leaving, ...widened].join(",");',
      instead: 'return leaving.join(",");',
      scenario: "raising a volume to three copies completes although the copying brick crashes",
    },
  ]),
  ...inFile("brick/upkeep/gc/gc.test.ts", [
    {
      name: "surplus copies wait for the next garbage",
      file: "brick/upkeep/gc/gc.ts",
      text: 'this.#reclaim(state.gcEpoch + (release === "surplus" ? 1 : 0));',
      instead: "this.#reclaim(state.gcEpoch);",
      scenario: "a lower copy count requests three urgent epochs, one more than a rollback",
    },
  ]),
  ...inFile("control/state/volumes/protection.test.ts", [
    {
      name: "snapshots keep the copies that their volume had",
      file: "control/state/volumes/volume-commands.ts",
      text: "Object.hasOwn(snapshot.volumes, uuid) ? { ...snapshot } : snapshot,",
      instead: "snapshot,",
      scenario: "snapshots of the volume get as many copies as it does",
    },
  ]),
];
