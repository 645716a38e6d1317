import { randomBytes } from "node:crypto";
import { rmSync, truncateSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { readPlainFile } from "../../../brick/platform/linux/plain-file-io.ts";
import { KiB } from "../../../brick/sizes.ts";
import { syncFolder } from "../../linux/durable-files-io.ts";

/**
 * A new brick writes its uuid to this file before it asks to join, because the cluster accepts a
 * token only once. If the answer is lost in a power failure, the brick retries with the same uuid
 * and gets the same number.
 */
export const joiningFileName = "joining";

/** The space to reserve: more than the identity and secret files need. */
const heldBytes = 64 * KiB;
const uuidPattern = /^[0-9a-f]{32}\n/;
const uuidLineBytes = 33;

/**
 * Saves the brick's uuid durably, and allocates space for its other small files, since a disk quota
 * may leave less than the reported free space. `hasAsked` is true if an earlier start may have
 * tried to join with this uuid.
 */
export function beginJoining(folder: string): { uuid: string; hasAsked: boolean } {
  const known = readUuid(folder);
  if (known !== null) return { uuid: known, hasAsked: true };
  const uuid = randomBytes(16).toString("hex");
  const bytes = Buffer.alloc(heldBytes);
  bytes.write(`${uuid}\n`, "latin1");
  const path = join(folder, joiningFileName);
  try {
    writeFileSync(path, bytes, { mode: 0o600, flush: true });
    syncFolder(folder);
  } catch (error) {
    endJoining(folder);
    throw error;
  }
  return { uuid, hasAsked: false };
}

/** Frees the reserved space but keeps the uuid until the identity is durable. */
export function giveSpace(folder: string): void {
  truncateSync(join(folder, joiningFileName), uuidLineBytes);
}

export function endJoining(folder: string): void {
  rmSync(join(folder, joiningFileName), { force: true });
}

/** Reads the saved uuid. Null if it was only partly written, and so was never sent. */
function readUuid(folder: string): string | null {
  const text = readPlainFile(join(folder, joiningFileName))?.toString("latin1") ?? "";
  return uuidPattern.test(text) ? text.slice(0, 32) : null;
}
