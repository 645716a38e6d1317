import { isLossCheckDue, shardLosses } from "../../../brick/cluster/losses.ts";
import { Prng } from "../../../brick/platform/prng.ts";
import { grainBytes } from "../../../brick/sizes.ts";
import { refusalOf } from "../../../control/api/admin/refusal.ts";
import { backupRecord, TestBackup } from "../testing/test-backup.ts";
import { extraBytes, offered, spareName, type Verb } from "./verb.ts";

const checkedGrains = 12;
const newBackup = () => new TestBackup(new Prng(1), extraBytes, 0, checkedGrains);

/** Restores a backup to a new volume. The restore is in flight until all data is copied. */
export function restoreVerb(backup = newBackup()): Verb {
  return {
    name: "backup restore",
    cluster: { backups: backup.openAt },
    prepare: async ({ cluster, load }) => {
      await cluster.addRestoreSource(backupRecord.repository);
      for (let grain = 0; grain < checkedGrains; grain += 1) {
        if (backup.damaged.has(grain)) continue;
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

/** Ends a restore that waits for two damaged grains. Exactly those must be reported as lost. */
export function acceptLossVerb(): Verb {
  const backup = newBackup();
  backup.damaged.add(3).add(7);
  const restore = restoreVerb(backup);
  return {
    name: "backup accept-loss",
    cluster: { backups: backup.openAt },
    prepare: async (scene) => {
      await restore.prepare!(scene);
      await scene.order((api) => restore.ask(scene, api));
      await scene.cluster.until(
        () => scene.state.volumes[spareName]?.restore?.damage !== undefined,
      );
    },
    ask: (_scene, api) => api("POST /v1/backups/accept-loss", { volume: spareName }),
    isInFlight: ({ state }) =>
      state.volumes[spareName]?.restore?.isLossAccepted ??
      state.shards.some((_, shard) => isLossCheckDue(state, shard)),
    effect: ({ state }) => {
      if (state.volumes[spareName]!.restore !== undefined) return "absent";
      const losses = shardLosses(state).flatMap(({ branches }) => branches);
      const bytes = losses.reduce((sum, { present }) => sum + present.bytes, 0);
      return bytes === 2 * grainBytes ? "whole" : { half: `${bytes} bytes are reported as lost` };
    },
    problemLeft: "data_lost",
  };
}
