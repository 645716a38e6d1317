import { Prng } from "../../../brick/platform/prng.ts";
import { grainBytes } from "../../../brick/sizes.ts";
import { refusalOf } from "../../../control/api/admin/refusal.ts";
import { backupRecord, TestBackup } from "../testing/test-backup.ts";
import { extraBytes, offered, spareName, type Verb } from "./verb.ts";

const checkedGrains = 12;

/** Restores a backup to a new volume. The restore is in flight until all data is copied. */
export function restoreVerb(): Verb {
  const backup = new TestBackup(new Prng(1), extraBytes, 0, checkedGrains);
  return {
    name: "backup restore",
    cluster: { backups: backup.openAt },
    prepare: async ({ cluster, load }) => {
      await cluster.addRestoreSource(backupRecord.repository);
      for (let grain = 0; grain < checkedGrains; grain += 1) {
        const offsetBytes = grain * grainBytes;
        load.expect(spareName, offsetBytes, backup.bytesAt(offsetBytes, grainBytes));
      }
    },
    ask: async ({ cluster, asked }) => {
      const made = await cluster.node(asked).control.submit({
        type: "createVolume",
        name: spareName,
        uuid: "6".repeat(32),
        sizeBytes: extraBytes,
        copies: 2,
        degradedWrites: true,
        restore: backupRecord,
      });
      return made.ok ? { ok: true, value: null } : { ok: false, fault: refusalOf(made.fault) };
    },
    effect: (scene) => offered(scene, spareName, scene.state.volumes[spareName]?.sizeBytes ?? 0),
    isInFlight: ({ state }) => state.volumes[spareName]?.restore !== undefined,
    refusedWhenDone: "exists",
    spareData: (effect) => (effect === "whole" ? "kept" : "gone"),
  };
}
