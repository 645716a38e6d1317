import type { FileHandle } from "node:fs/promises";
import type { Writable } from "node:stream";
import { crc32 } from "node:zlib";
import type { RestoreTarget } from "../../../brick/backup/restore.ts";
import { dropCache, nextDataIn } from "../../../brick/platform/linux/c-library-io.ts";
import { grainBytes, MiB } from "../../../brick/sizes.ts";
import { CommandError, exitCode } from "../../exit-codes.ts";

/** Takes the bytes of a disk. A stream has no `read`, and takes each byte once and in order. */
export type RawTarget = RestoreTarget | (Omit<RestoreTarget, "read"> & { read?: undefined });

/** So many writes are read back together. With blocks of 64 KiB, that is one flush for 1 GiB. */
const uncheckedMax = 16_384;
const zeros = Buffer.alloc(MiB);

/** Lets `fill` write to a file or device, each place at most once, and reads all writes back. */
export async function writeChecked(
  file: FileHandle,
  { path, isNew }: { path: string; isNew: boolean },
  fill: (target: RawTarget) => Promise<void>,
): Promise<void> {
  const unchecked: { offsetBytes: number; lengthBytes: number; sum: number }[] = [];
  const check = async () => {
    const writes = unchecked.splice(0);
    await flushToDisk(file);
    for (const { offsetBytes, lengthBytes, sum } of writes) {
      if (crc32(await readAt(file, offsetBytes, lengthBytes)) === sum) continue;
      const message = `${path} does not hold what was written at byte ${offsetBytes}: its disk is faulty, or another program writes there`;
      throw new CommandError(exitCode.failed, message);
    }
  };
  await fill({
    mayHaveData: (offsetBytes, lengthBytes) =>
      !isNew && nextDataIn(file.fd, offsetBytes) < offsetBytes + lengthBytes,
    read: (offsetBytes) => readAt(file, offsetBytes, grainBytes),
    write: async (offsetBytes, bytes) => {
      await writeAll(file, bytes, offsetBytes);
      unchecked.push({ offsetBytes, lengthBytes: bytes.length, sum: crc32(bytes) });
      if (unchecked.length >= uncheckedMax) await check();
    },
  });
  await check();
}

/** Makes the file durable, and makes the next reads come from its disk. */
export async function flushToDisk(file: FileHandle): Promise<void> {
  await file.sync();
  dropCache(file.fd);
}

export function streamTarget(stream: Writable): RawTarget {
  return {
    mayHaveData: () => true,
    write: (_offsetBytes, bytes) =>
      new Promise((done, fail) => stream.write(bytes, (error) => (error ? fail(error) : done()))),
  };
}

/** Makes a range read as zeros. A new file needs nothing for that. */
export async function writeZeros(target: RawTarget, fromBytes: number, endBytes: number) {
  for (let at = fromBytes; at < endBytes && target.mayHaveData(at, endBytes - at); at += MiB) {
    await target.write(at, zeros.subarray(0, endBytes - at));
  }
}

/** Returns fewer bytes only at the file's end. */
export async function readAt(file: FileHandle, offsetBytes: number, lengthBytes: number) {
  const bytes = Buffer.alloc(lengthBytes);
  return bytes.subarray(0, (await file.read(bytes, 0, lengthBytes, offsetBytes)).bytesRead);
}

/** Writes all bytes. A full disk first causes a short write; the retry then throws the error. */
export async function writeAll(file: FileHandle, bytes: Buffer, offsetBytes: number) {
  for (let at = 0; at < bytes.length;) {
    const { bytesWritten } = await file.write(bytes, at, bytes.length - at, offsetBytes + at);
    at += bytesWritten;
  }
}
