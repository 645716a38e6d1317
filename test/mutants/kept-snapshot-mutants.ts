import { inFile, type Mutant } from "./mutant.ts";

/** Each mutant harms a snapshot that outlives its volume, or a clone: docs/guides/snapshots.md. */
export const keptSnapshotMutants: readonly Mutant[] = [
  ...inFile("test/sim/snapshots/kept-snapshots.test.ts", [
    {
      name: "the key of kept snapshots is destroyed with their volume",
      file: "brick/crypt/key-domains.ts",
      text: "keyUuid } of keptVolumes(state)) {",
      instead: "keyUuid } of keptVolumes({ ...state, destroyed: {} })) {",
      scenario: "deleting the last kept snapshot destroys the key before it answers, and frees all",
    },
    {
      name: "the key of kept snapshots outlives the last of them",
      file: "control/state/cluster-machine.ts",
      text: "? sound : withoutUnusedRecords(sound);",
      instead: "? sound : sound;",
      scenario: "deleting the last kept snapshot destroys the key before it answers, and frees all",
    },
    {
      name: "kept snapshots keep all data of their volume",
      file: "control/state/volumes/deletion-commands.ts",
      text: "{ ...rest, branch, origins: [], access",
      instead: "{ ...rest, access",
      scenario: "deleting the last kept snapshot destroys the key before it answers, and frees all",
    },
    {
      name: "every project sees kept snapshots",
      file: "control/state/projects/project-scope.ts",
      text: "kept(state.destroyed, isOwn)",
      instead: "state.destroyed",
      scenario:
        "kept snapshots are found by id and uuid, by their project only, and never as a namesake",
    },
  ]),
  ...inFile("control/state/snapshots/kept-snapshots.test.ts", [
    {
      name: "kept snapshots go when their deleted volume expires",
      file: "control/state/volumes/deletion-commands.ts",
      text: "record!.keepSnapshots ?? isKeeping;",
      instead: "isKeeping;",
      scenario: "a locked snapshot outlives its volume, however that is destroyed later",
    },
    {
      name: "a clone of the present begins at an attempt that was given up",
      file: "control/state/snapshots/clone-commands.ts",
      text: "?.generation !== from.generation) return null;",
      instead: " === undefined) return null;",
      scenario: "only the latest attempt at a pending snapshot becomes a clone",
    },
  ]),
  ...inFile("test/sim/snapshots/clone-options.test.ts", [
    {
      name: "a refused clone of the present leaves its pending snapshot",
      file: "brick/volume/attach/snapshot-taker.ts",
      text: 'await this.#deps.submit({ type: "endSnapshot", id, generation, ok: false });',
      instead: "",
      scenario: "a clone of the present that is refused leaves nothing",
    },
    {
      name: "an empty stretch is one shard's alone",
      file: "brick/volume/gateway/gateway-allocation.ts",
      text: "record.shards.map(emptyIn)",
      instead: "record.shards.slice(0, 1).map(emptyIn)",
      scenario: "GET LBA STATUS passes an empty TiB at once, and misses no grain of any layer",
    },
  ]),
];
