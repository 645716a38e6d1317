import { z } from "zod";
import { type ClusterState, volumeByUuid } from "../../../brick/cluster/cluster-state.ts";
import { damagedRangesMax, restoreFaultMax } from "../../../brick/cluster/records/restore.ts";
import { type Applied, done, refuse } from "../command-result.ts";
import { type CommandIn, counter, id128, plainCommand } from "../command-row.ts";
import { withLossCheckDue } from "../shards/loss-commands.ts";
import { withVolume } from "../volumes/volume-commands.ts";

/** The progress of restoring a backup into a volume. See brick/cluster/records/restore.ts. */

export const restoreCommands = {
  /** The gateway reports the progress of a restore from a backup. */
  noteRestore: plainCommand(noteRestore, {
    uuid: id128,
    epoch: counter,
    doneBytes: counter,
    fault: z.string().max(restoreFaultMax),
    damage: z
      .object({
        ranges: z
          .array(z.tuple([counter, counter]).readonly())
          .min(1)
          .max(damagedRangesMax)
          .readonly(),
        passedBytes: counter,
      })
      .optional(),
  }),
  /** Lets a restore end without the damaged parts of its backup, which then read as lost. */
  acceptRestoreLoss: plainCommand(acceptRestoreLoss, { uuid: id128 }),
};
type CommandOf<Type> = CommandIn<typeof restoreCommands, Type>;

/**
 * Records a restore's progress, and completes it once all data has arrived.
 *
 * A replaced gateway's report is refused. The new gateway may have looked up a grain before the old
 * one's last data arrived there, and would then read that grain as zeros for good.
 */
function noteRestore(state: ClusterState, command: CommandOf<"noteRestore">): Applied {
  const { uuid, epoch, doneBytes, fault, damage } = command;
  const volume = volumeByUuid(state, uuid);
  if (volume?.restore === undefined) {
    return refuse(state, "unknown", `volume ${uuid} is not being restored from a backup`);
  }
  const held = state.attachments[uuid]?.epoch ?? 0;
  if (held !== epoch) {
    const message = `volume ${volume.name} is attached under epoch ${held}, not ${epoch}`;
    return refuse(state, "stale", message);
  }
  const { restore, ...restored } = volume;
  if (doneBytes < restore.doneBytes || doneBytes > restore.sizeBytes) {
    const message = `${doneBytes} bytes of volume ${volume.name} cannot be restored: ${restore.doneBytes} are, of ${restore.sizeBytes}`;
    return refuse(state, "bad_value", message);
  }
  if (doneBytes === restore.sizeBytes) {
    const after = withVolume(state, restored);
    return done(restore.isLossAccepted ? withLossCheckDue(after) : after);
  }
  const { damage: _earlier, ...rest } = restore;
  const noted = { ...rest, doneBytes, fault, ...(damage && { damage }) };
  return done(withVolume(state, { ...volume, restore: noted }));
}

function acceptRestoreLoss(state: ClusterState, { uuid }: CommandOf<"acceptRestoreLoss">): Applied {
  const volume = volumeByUuid(state, uuid);
  if (volume === undefined) return refuse(state, "unknown", `there is no volume ${uuid}`);
  const { name, restore } = volume;
  if (restore === undefined || restore.isLossAccepted) {
    return refuse(state, "no_change", `volume ${name} does not wait for a damaged backup`);
  }
  if (restore.damage === undefined) {
    const message = `the restore of volume ${name} has found no damage in its backup; \`endisk status\` shows what it waits for`;
    return refuse(state, "not_now", message);
  }
  return done(withVolume(state, { ...volume, restore: { ...restore, isLossAccepted: true } }));
}

/** Returns why the volume cannot be cloned yet, or null if it can. */
export function restoreObstacle({
  name,
  restore,
}: {
  readonly name: string;
  readonly restore?: object;
}): string | null {
  if (restore === undefined) return null;
  return `volume ${name} is still being restored from a backup; \`endisk status\` shows how long that takes`;
}
