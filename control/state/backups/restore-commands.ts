import { z } from "zod";
import { type ClusterState, volumeByUuid } from "../../../brick/cluster/cluster-state.ts";
import { restoreFaultMax } from "../../../brick/cluster/records/restore.ts";
import { type Applied, done, refuse } from "../command-result.ts";
import { type CommandIn, counter, id128, plainCommand } from "../command-row.ts";
import { withVolume } from "../volumes/volume-commands.ts";

/** The progress of restoring a backup into a volume. See brick/cluster/records/restore.ts. */

export const restoreCommands = {
  /** The gateway reports the progress of a restore from a backup. */
  noteRestore: plainCommand(noteRestore, {
    uuid: id128,
    epoch: counter,
    doneBytes: counter,
    fault: z.string().max(restoreFaultMax),
  }),
};
type CommandOf<Type> = CommandIn<typeof restoreCommands, Type>;

/**
 * Records a restore's progress, and completes it once all data has arrived.
 *
 * A replaced gateway's report is refused. The new gateway may have looked up a grain before the old
 * one's last data arrived there, and would then read that grain as zeros for good.
 */
function noteRestore(state: ClusterState, command: CommandOf<"noteRestore">): Applied {
  const { uuid, epoch, doneBytes, fault } = command;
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
  if (doneBytes === restore.sizeBytes) return done(withVolume(state, restored));
  return done(withVolume(state, { ...volume, restore: { ...restore, doneBytes, fault } }));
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
