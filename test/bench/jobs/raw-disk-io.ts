import fs from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { MiB } from "../../../brick/sizes.ts";
import { figuresOfTimes, type Measured } from "../results/measured.ts";
import type { Job } from "./jobs.ts";
import { waitForQuietDisk } from "./quiet-disk-io.ts";

/** The label in the results for the baseline, which writes directly to the disk. */
const rawDiskName = "disk";

const write = promisify(fs.write) as (
  file: number,
  bytes: Buffer,
  from: number,
  count: number,
  at: number,
) => Promise<unknown>;
const fileBytes = 256 * MiB;

/**
 * Writes the job's blocks with O_DSYNC into an existing file, as a log does. Two copies on one disk
 * reach half of this rate at most.
 */
export async function measureRawDisk(
  folder: string,
  { name, depth, blockBytes, pattern }: Job,
  seconds: number,
): Promise<Measured> {
  const path = join(folder, "raw");
  const { O_RDWR, O_CREAT, O_DSYNC } = fs.constants;
  const file = fs.openSync(path, O_RDWR | O_CREAT | O_DSYNC);
  try {
    const zeros = Buffer.alloc(MiB);
    for (let at = 0; at < fileBytes; at += MiB) fs.writeSync(file, zeros, 0, MiB, at);
    await waitForQuietDisk();
    const block = Buffer.alloc(blockBytes, 7);
    const blocks = fileBytes / blockBytes;
    let next = 0;
    const place = () => {
      const at = pattern === "write" ? next++ % blocks : Math.floor(Math.random() * blocks);
      return at * blockBytes;
    };
    const cpuBefore = process.cpuUsage();
    const endMs = performance.now() + seconds * 1000;
    const tookMs: number[] = [];
    const writeOn = async () => {
      for (let fromMs = performance.now(); fromMs < endMs;) {
        // A synchronous write avoids the thread pool, which makes a single small write 50 % slower.
        if (depth === 1) fs.writeSync(file, block, 0, blockBytes, place());
        else await write(file, block, 0, blockBytes, place());
        const nowMs = performance.now();
        tookMs.push(nowMs - fromMs);
        fromMs = nowMs;
      }
    };
    await Promise.all(Array.from({ length: depth }, writeOn));
    const { user, system } = process.cpuUsage(cpuBefore);
    return {
      target: rawDiskName,
      job: name,
      depth,
      ...figuresOfTimes(tookMs, { blockBytes, seconds }),
      clientCpuPercent: 0,
      cpuUsPerCommand: (user + system) / tookMs.length,
      memoryBytes: 0,
      diskBytesPerByte: null,
    };
  } finally {
    fs.closeSync(file);
    fs.rmSync(path);
  }
}
