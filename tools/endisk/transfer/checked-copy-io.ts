import { GiB } from "../../../brick/sizes.ts";
import { CommandError, exitCode } from "../../exit-codes.ts";
import { longHoles, piecesOf, type Range, unionOf } from "./data-ranges.ts";
import { openDrive, readBytesMax, relayDrive } from "./drive-reader-io.ts";
import {
  type Drive,
  type DriveMap,
  mapDrive,
  nameOf,
  type QemuDeps,
  runQemu,
} from "./qemu-img-io.ts";

/**
 * A copy is compared with its source before a command succeeds. `qemu-img compare` asks a volume
 * for its holes at every step, which for a VMDK is 64 KiB: 7 s for each empty GiB. So END maps both
 * disks once, and reads only the pieces that may have data.
 */

const longHoleBytesMin = 8 * GiB;
const longHolesMax = 256;

export interface MappedDrive {
  readonly drive: Drive;
  readonly map: DriveMap;
}

export interface Copy {
  readonly drive: Drive;
  /** The arguments of `qemu-img convert` that name the copy. */
  readonly args: readonly string[];
  flush?(): Promise<void>;
}

export async function mapped(deps: QemuDeps, drive: Drive): Promise<MappedDrive> {
  return { drive, map: await mapDrive(deps, drive) };
}

/**
 * Yields the pieces of a drive that lie in `ranges`, in order. Those in a hole cost nothing. Each
 * piece overwrites the bytes of the one before.
 */
export async function* readPieces(
  deps: QemuDeps,
  { drive, map }: MappedDrive,
  { ranges, sizeBytes }: Omit<DriveMap, "dataBytes"> = map,
) {
  await using reader = await openDrive(deps, drive);
  const zeros = Buffer.alloc(readBytesMax);
  let next = 0;
  for (const { offsetBytes, lengthBytes, share } of piecesOf(ranges, sizeBytes, readBytesMax)) {
    deps.signal?.throwIfAborted();
    while (next < map.ranges.length && map.ranges[next]![1] <= offsetBytes) next += 1;
    const hasData = next < map.ranges.length && map.ranges[next]![0] < offsetBytes + lengthBytes;
    const bytes = hasData ? await reader.read(offsetBytes, lengthBytes) : zeros;
    yield {
      offsetBytes,
      bytes: bytes.subarray(0, lengthBytes),
      doneBytes: Math.floor(share * map.dataBytes),
    };
  }
}

/**
 * Runs `qemu-img convert`. Then it reads both disks again, and rejects with a CommandError unless
 * the copy begins with the whole source. The source is read twice, because a digest of the first
 * read would agree with whatever went wrong on the way from the source.
 */
export async function copyChecked(deps: QemuDeps, source: MappedDrive, copy: Copy): Promise<void> {
  const { ranges, sizeBytes, dataBytes } = source.map;
  deps.progress?.(0, dataBytes);
  const skipped = longHoles(ranges, sizeBytes, longHoleBytesMin, longHolesMax);
  await convert(deps, source, skipped, copy.args);
  await copy.flush?.();
  // The map that made the copy skip a hole cannot also prove that the hole is empty.
  const original = skipped.length === 0 ? source : await mapped(deps, source.drive);
  const made = await mapped(deps, copy.drive);
  if (made.map.sizeBytes < sizeBytes) throw difference(made.map.sizeBytes);
  const both = { sizeBytes, ranges: unionOf(original.map.ranges, made.map.ranges) };
  await using oldPieces = readPieces(deps, original, both);
  await using madePieces = readPieces(deps, made, both);
  for (;;) {
    const [old, copied] = await Promise.all([oldPieces.next(), madePieces.next()]);
    if (old.done) return;
    const { offsetBytes, bytes: wanted, doneBytes } = old.value;
    const found = copied.value!.bytes;
    if (!wanted.equals(found)) {
      throw difference(offsetBytes + wanted.findIndex((byte, index) => byte !== found[index]));
    }
    deps.progress?.(doneBytes, dataBytes, true);
  }
}

async function convert(
  deps: QemuDeps,
  { drive: source, map }: MappedDrive,
  holes: readonly Range[],
  args: readonly string[],
) {
  await using relay = source.sandbox && (await relayDrive(deps, source, source.sandbox));
  const [drive, ...rest] = partsOf(relay?.drive ?? source, map.sizeBytes, holes);
  await runQemu(
    deps,
    "qemu-img convert",
    { drive, args: [...rest.map(nameOf), "-p", ...args] },
    (line) => {
      const percent = /[\d.]+(?=\/100%)/.exec(line)?.[0];
      // QEMU counts only what has data.
      if (percent)
        deps.progress?.(Math.floor((Number(percent) / 100) * map.dataBytes), map.dataBytes);
    },
  ).catch((error: Error) => {
    // `qemu-nbd` hangs up at its first failed read, so the offsets in the error are wrong.
    if (!relay || !/error while reading/.test(error.message)) throw error;
    const message = `the image cannot be read to its end: it is damaged, its disk is faulty, or qemu-nbd was killed; copy the image again`;
    throw new CommandError(exitCode.failed, message);
  });
}

/**
 * `qemu-img convert` asks twice about every 2 GiB of a hole, which takes 0.4 s for each TiB of a
 * volume. It can join several sources, so drives of zeros stand in for the long holes.
 */
function partsOf(drive: Drive, sizeBytes: number, holes: readonly Range[]): [Drive, ...Drive[]] {
  if (holes.length === 0) return [drive];
  const { sandbox, connection, ...options } = drive;
  const first = { driver: "raw", size: holes[0]![0], file: { ...options, "node-name": "whole" } };
  const rest = holes.flatMap(([start, offset], at) => {
    const size = (holes[at + 1]?.[0] ?? sizeBytes) - offset;
    const hole = { driver: "null-co", size: offset - start, "read-zeroes": true };
    return size === 0 ? [hole] : [hole, { driver: "raw", offset, size, file: "whole" }];
  });
  return [{ ...first, ...(sandbox && { sandbox }), ...(connection && { connection }) }, ...rest];
}

function difference(offsetBytes: number): CommandError {
  const message = `the copy differs from its source at byte ${offsetBytes}: one of them was changed meanwhile, or a disk is faulty`;
  return new CommandError(exitCode.failed, message);
}
