import { Prng } from "../../../brick/host/prng.ts";
import { grainBytes } from "../../../brick/sizes.ts";
import { refused } from "../../../control/api/admin/faults.ts";
import { archiveRecord, TestArchive } from "../testing/test-backup.ts";
import { extraBytes, offered, spareName, type Verb } from "./verb.ts";

const checkedGrains = 12;

/** Makes a volume from an archive. It is in flight until all archived data are in the cluster. */
export function restoreVerb(): Verb {
  const archive = new TestArchive(new Prng(1), extraBytes, 0, checkedGrains);
  return {
    name: "archive restore",
    cluster: { archives: archive.openAt },
    prepare: async ({ load }) => {
      for (let grain = 0; grain < checkedGrains; grain += 1) {
        const offsetBytes = grain * grainBytes;
        load.expect(spareName, offsetBytes, archive.bytesAt(offsetBytes, grainBytes));
      }
    },
    ask: async ({ cluster, asked }) => {
      const made = await cluster.nodes.get(asked)!.control.submit({
        type: "createVolume",
        name: spareName,
        uuid: "6".repeat(32),
        sizeBytes: extraBytes,
        copies: 2,
        degradedWrites: true,
        restore: archiveRecord,
      });
      return made.ok ? { ok: true, value: null } : refused(made.fault);
    },
    effect: (scene) => offered(scene, spareName, scene.state.volumes[spareName]?.sizeBytes ?? 0),
    isInFlight: ({ state }) => state.volumes[spareName]?.restore !== undefined,
    refusedWhenDone: "exists",
    spareData: (effect) => (effect === "whole" ? "kept" : "gone"),
  };
}
