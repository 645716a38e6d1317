import type { SanitizeMethod, UnitRecord } from "../../brick/logical-unit/unit-record.ts";
import type { Volume, VolumeTask } from "../../brick/volume/volume.ts";
import { good, refused, type ScsiCommand, type ScsiResult, withStatus } from "./command.ts";
import { isWriteProtected } from "./logical-unit.ts";
import { invalidFieldInCdb, type Sense, scsiStatus, sense } from "./sense.ts";
import { changeUnit } from "./unit-change.ts";

/**
 * SANITIZE (SBC-4 §5.30). A block erase unmaps the whole volume. A cryptographic erase, available
 * for encrypted volumes, also makes every brick destroy the key. OVERWRITE is not supported,
 * because chunks are immutable and cannot be overwritten in place.
 */

const immediateBit = 0x80;
const allowUnrestrictedExitBit = 0x20;

function sanitizeCdbSense({ cdb, unit }: ScsiCommand): Sense | null {
  if (cdb.readUInt16BE(7) !== 0) return invalidFieldInCdb(7);
  return isWriteProtected(unit) ? sense.writeProtected : null;
}

export function blockErase(command: ScsiCommand): Promise<ScsiResult> {
  return erase(command, "block");
}

export function cryptographicErase(command: ScsiCommand): Promise<ScsiResult> {
  return erase(command, "crypto");
}

async function erase(command: ScsiCommand, method: SanitizeMethod): Promise<ScsiResult> {
  const { cdb, unit, nexus, volumeTask } = command;
  const wrong = sanitizeCdbSense(command);
  if (wrong !== null) return refused(wrong);
  const allowUnrestrictedExit = (cdb[1]! & allowUnrestrictedExitBit) !== 0;
  const change = { type: "sanitizeStart", nexus: nexus.id, allowUnrestrictedExit, method } as const;
  const started = await changeUnit(command, change);
  if (started.status !== scsiStatus.good || (cdb[1]! & immediateBit) !== 0) return started;
  const ended = await waitForSanitize(unit.volume, volumeTask);
  if (ended === "cancelled") return withStatus(scsiStatus.taskAborted);
  return ended === "failed" ? refused(sense.sanitizeFailed) : good;
}

/** Clears a failed sanitize, if it was started with AUSE (unrestricted exit; SBC-4 §4.11.3). */
export async function exitFailureMode(command: ScsiCommand): Promise<ScsiResult> {
  const wrong = sanitizeCdbSense(command);
  if (wrong !== null) return refused(wrong);
  return changeUnit(command, { type: "sanitizeExitFailure", nexus: command.nexus.id });
}

/** Waits for the sanitize, which continues even if this command is cancelled (SBC-4 §4.11.2). */
function waitForSanitize(
  volume: Volume,
  task: VolumeTask,
): Promise<"done" | "failed" | "cancelled"> {
  return new Promise((resolve) => {
    const end = (how: "done" | "failed" | "cancelled") => {
      watch.stop();
      task.inFlight = null;
      resolve(how);
    };
    const checkEnded = async ({ sanitize }: UnitRecord): Promise<void> => {
      if (sanitize === null) end("done");
      else if (sanitize.state === "failed") end("failed");
    };
    const watch = volume.watchUnit(checkEnded);
    task.inFlight = { cancel: () => end("cancelled") };
    if (task.cancelled) end("cancelled");
    // The sanitize may have finished before the watch began.
    else void checkEnded(volume.unit());
  });
}
