import { openRealDisk } from "../../../brick/platform/linux/platform-io.ts";
import { KiB, MiB } from "../../../brick/sizes.ts";

/**
 * Forked by floor.ts with a folder and a size in bytes. Writes commits of that size as a brick's
 * log does, and reports the median times.
 */
export interface CommitTimes {
  /** Time for a commit into preallocated space. Null if the file system cannot preallocate. */
  readonly preallocatedUs: number | null;
  readonly overwrittenUs: number;
}

const passBytesMax = 64 * MiB;
const commitsMax = 200;

const [, , folder, given] = process.argv;
const bytes = Number(given);
const disk = await openRealDisk(folder!);
const file = await disk.open(`commits-${bytes / KiB}`, { create: true, uncached: true });
const count = Math.min(commitsMax, passBytesMax / bytes);
const isPreallocated = (await file.allocate?.(0, count * bytes)) ?? false;
await file.sync();
const firstUs = await pass();
const times: CommitTimes = {
  preallocatedUs: isPreallocated ? firstUs : null,
  overwrittenUs: await pass(),
};
process.send!(times);
await file.close();
process.disconnect!();

async function pass(): Promise<number> {
  const commit = [Buffer.alloc(bytes, 7)];
  const tookUs: number[] = [];
  for (let at = 0; at < count; at += 1) {
    const beganMs = performance.now();
    await file.write(at * bytes, commit);
    tookUs.push((performance.now() - beganMs) * 1000);
  }
  return tookUs.sort((a, b) => a - b)[Math.floor(count / 2)]!;
}
