import { MiB } from "../../../brick/sizes.ts";
import { CommandError, exitCode } from "../../exit-codes.ts";
import { openDrive, relayDrive } from "./drive-reader-io.ts";
import { type Drive, mapDrive, type QemuDeps, runQemu } from "./qemu-img-io.ts";

/**
 * A copy is compared with its source before a command succeeds. `qemu-img compare` asks a volume
 * for its holes at every step, which for a VMDK is 64 KiB: 7 s for each empty GiB. So END maps both
 * disks once, and reads only the pieces that may have data.
 */

const pieceBytes = 2 * MiB;

/** Reads a drive in pieces. Those that lie in a hole are views of one buffer, and cost nothing. */
export async function openPieces(deps: QemuDeps, drive: Drive) {
  const hasData: boolean[] = [];
  let sizeBytes = 0;
  await mapDrive(deps, drive, ({ start, length, zero }) => {
    sizeBytes = start + length;
    if (zero) return;
    for (let at = Math.floor(start / pieceBytes); at * pieceBytes < sizeBytes; at += 1)
      hasData[at] = true;
  });
  const reader = await openDrive(deps, drive);
  const zeros = Buffer.alloc(pieceBytes);
  return {
    sizeBytes,
    hasData: (offsetBytes: number) => hasData[offsetBytes / pieceBytes] === true,
    /** `offsetBytes` is 0, or the end of another piece. */
    read: async (offsetBytes: number) => {
      deps.signal?.throwIfAborted();
      const lengthBytes = Math.min(pieceBytes, sizeBytes - offsetBytes);
      if (hasData[offsetBytes / pieceBytes]) return reader.read(offsetBytes, lengthBytes);
      return zeros.subarray(0, lengthBytes);
    },
    [Symbol.asyncDispose]: reader[Symbol.asyncDispose],
  };
}

/**
 * Runs `qemu-img convert` with `args`, which name the copy. Then it reads both disks again, and
 * rejects with a CommandError unless the copy begins with the whole source.
 */
export async function copyChecked(
  deps: QemuDeps,
  source: Drive,
  copy: { drive: Drive; args: readonly string[]; flush?(): Promise<void> },
): Promise<void> {
  deps.progress?.(0);
  await convert(deps, source, copy.args);
  await copy.flush?.();
  await using old = await openPieces(deps, source);
  await using made = await openPieces(deps, copy.drive);
  if (made.sizeBytes < old.sizeBytes) throw difference(made.sizeBytes);
  for (let at = 0; at < old.sizeBytes; at += pieceBytes) {
    if (!old.hasData(at) && !made.hasData(at)) continue;
    const [wanted, found] = await Promise.all([old.read(at), made.read(at)]);
    if (!wanted.equals(found.subarray(0, wanted.length))) {
      throw difference(at + wanted.findIndex((byte, index) => byte !== found[index]));
    }
    deps.progress?.(0.5 + at / old.sizeBytes / 2);
  }
}

async function convert(deps: QemuDeps, source: Drive, args: readonly string[]): Promise<void> {
  await using relay = source.sandbox && (await relayDrive(deps, source, source.sandbox));
  const drive = relay?.drive ?? source;
  await runQemu(deps, "qemu-img convert", { drive, args: ["-p", ...args] }, (line) => {
    const percent = /[\d.]+(?=\/100%)/.exec(line)?.[0];
    if (percent !== undefined) deps.progress?.(Number(percent) / 200);
  }).catch((error: Error) => {
    // `qemu-nbd` hangs up at its first failed read, so the offsets in the error are wrong.
    if (!relay || !/error while reading/.test(error.message)) throw error;
    const message = `the image cannot be read to its end: it is damaged, its disk is faulty, or qemu-nbd was killed; copy the image again`;
    throw new CommandError(exitCode.failed, message);
  });
}

function difference(offsetBytes: number): CommandError {
  const message = `the copy differs from its source at byte ${offsetBytes}: one of them was changed meanwhile, or a disk is faulty`;
  return new CommandError(exitCode.failed, message);
}
