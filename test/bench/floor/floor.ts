import { type ChildProcess, fork } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import fs from "node:fs/promises";
import net from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import type { Command } from "commander";
import { chunkKey } from "../../../brick/chunk/key.ts";
import { crc32 } from "../../../brick/crc32.ts";
import { memoryBytesDefault, memoryRuntime } from "../../../brick/memory/memory-budget.ts";
import { KiB, MiB } from "../../../brick/sizes.ts";
import { table } from "../../../tools/endisk/command-line/table.ts";
import { measureRawDisk } from "../jobs/raw-disk-io.ts";
import type { CommitTimes } from "./commits.ts";

/**
 * Measures a lower bound for the cost of a command: its steps in Node.js and the kernel, with no
 * code of END except its hash and its checksum.
 */

const echoPath = fileURLToPath(new URL("echo.ts", import.meta.url));
const commitsPath = fileURLToPath(new URL("commits.ts", import.meta.url));
const replicaPath = fileURLToPath(new URL("replica.ts", import.meta.url));
const requestBytes = 4 * KiB + 200;
const answerBytes = 64;
const roundTrips = 40_000;
const durableWrites = 3000;
const hashes = 20_000;
const batchSizes = [1, 4, 32];
/** A log commit for one 4 KiB write takes two pages, including headers. */
const commitBytes = 8 * KiB;
const commitFileBytes = 16 * MiB;
const diskSeconds = 2;
const loggedBytes = [4 * KiB, 64 * KiB, 256 * KiB, MiB, 4 * MiB];

export function addFloor(bench: Command): void {
  bench
    .command("floor")
    .description("Measure what the steps of a command cost by themselves, without END around them")
    .action(async () => {
      print(["step", "CPU, us"], await measureSteps());
      print(
        ["4 KiB, one write at a time", "mean, us", "of disk's rate"],
        await measureReplication(),
      );
      print(["commit of", "preallocated, us", "overwritten, us"], await measureCommits());
    });
}

function print(heads: string[], rows: string[][]): void {
  process.stdout.write(`${table(heads, rows)}\n\n`);
}

async function measureSteps(): Promise<string[][]> {
  const rows: [string, number][] = [];
  for (const batch of batchSizes) {
    rows.push([
      `4 KiB to another process and its answer, batches of ${batch}`,
      await measureRoundTrips(batch),
    ]);
  }
  for (const batch of batchSizes) {
    rows.push([`4 KiB written durably, batches of ${batch}`, await measureDurableWrites(batch)]);
  }
  for (const bytes of [4 * KiB, 64 * KiB]) {
    const chunk = Buffer.alloc(bytes, 7);
    rows.push([`chunk key of ${bytes / KiB} KiB`, cpuUsOf(hashes, () => chunkKey(chunk))]);
    rows.push([`checksum of ${bytes / KiB} KiB`, cpuUsOf(hashes, () => crc32(chunk))]);
  }
  return rows.map(([step, us]) => [step, us.toFixed(1)]);
}

async function measureReplication(): Promise<string[][]> {
  const diskUs = await timeDiskCommit();
  const rows = [
    ["committed by this process", diskUs],
    ["sent to a process that commits it and answers", await timeReplicatedWrite(0)],
    ["the same, committed by two processes at once", await timeReplicatedWrite(1)],
  ] as const;
  return rows.map(([what, us]) => [what, us.toFixed(0), (diskUs / us).toFixed(2)]);
}

async function measureCommits(): Promise<string[][]> {
  const rows: string[][] = [];
  for (const bytes of loggedBytes) {
    const { preallocatedUs, overwrittenUs } = await withTempFolder((folder) =>
      timeCommits(folder, bytes),
    );
    const preallocated = preallocatedUs?.toFixed(0) ?? "not supported";
    rows.push([`${bytes / KiB} KiB`, preallocated, overwrittenUs.toFixed(0)]);
  }
  return rows;
}

/** CPU time of both processes per request, when `batch` requests are sent in one write. */
async function measureRoundTrips(batch: number): Promise<number> {
  const { child, port } = await forkServer(echoPath, [requestBytes, answerBytes]);
  try {
    const socket = await connectTo(port);
    const request = Buffer.alloc(requestBytes);
    const before = process.cpuUsage();
    let answeredBytes = 0;
    let sent = 0;
    const done = Promise.withResolvers<void>();
    const sendBatch = () => {
      socket.cork();
      for (let at = 0; at < batch; at += 1) socket.write(request);
      socket.uncork();
      sent += batch;
    };
    socket.on("data", (bytes) => {
      answeredBytes += bytes.length;
      if (answeredBytes < sent * answerBytes) return;
      if (sent < roundTrips) sendBatch();
      else done.resolve();
    });
    sendBatch();
    await done.promise;
    const { user, system } = process.cpuUsage(before);
    socket.end();
    const [{ cpuUs }] = (await once(child, "message")) as [{ cpuUs: number }];
    return (user + system + cpuUs) / sent;
  } finally {
    child.disconnect();
  }
}

/** CPU time per 4 KiB when `batch` blocks are written at once into a zero-filled log file. */
function measureDurableWrites(batch: number): Promise<number> {
  return withTempFolder(async (folder) => {
    const { O_RDWR, O_CREAT, O_DSYNC } = fs.constants;
    const file = await fs.open(join(folder, "log"), O_RDWR | O_CREAT | O_DSYNC);
    try {
      const buffers = Array.from({ length: batch }, () => Buffer.alloc(4 * KiB, 7));
      const lengthBytes = batch * 4 * KiB;
      const rounds = Math.ceil(durableWrites / batch);
      await file.write(Buffer.alloc(rounds * lengthBytes));
      const before = process.cpuUsage();
      for (let at = 0; at < rounds; at += 1) await file.writev(buffers, at * lengthBytes);
      const { user, system } = process.cpuUsage(before);
      return (user + system) / (rounds * batch);
    } finally {
      await file.close();
    }
  });
}

/** Latency in microseconds of a write to a process with this many backup replicas. */
function timeReplicatedWrite(backups: 0 | 1): Promise<number> {
  return withTempFolder(async (folder) => {
    const children: ChildProcess[] = [];
    const start = async (backupPort: number): Promise<number> => {
      const path = join(folder, String(children.length));
      writeFileSync(path, Buffer.alloc(commitFileBytes));
      const given = [path, requestBytes, answerBytes, commitBytes, backupPort];
      const { child, port } = await forkServer(replicaPath, given);
      children.push(child);
      return port;
    };
    try {
      const socket = await connectTo(await start(backups === 0 ? 0 : await start(0)));
      const request = Buffer.alloc(requestBytes);
      const startMs = performance.now();
      for (let at = 0; at < durableWrites; at += 1) {
        socket.write(request);
        await once(socket, "data");
      }
      const us = ((performance.now() - startMs) * 1000) / durableWrites;
      socket.destroy();
      return us;
    } finally {
      for (const child of children) child.disconnect();
    }
  });
}

async function timeDiskCommit(): Promise<number> {
  const job = { name: "commit", pattern: "write", blockBytes: commitBytes, depth: 1 } as const;
  const { iops } = await withTempFolder((folder) => measureRawDisk(folder, job, diskSeconds));
  return 1e6 / iops;
}

/** Runs commits.ts with a brick's memory settings, since huge pages split disk I/O less. */
async function timeCommits(folder: string, bytes: number): Promise<CommitTimes> {
  const env = { ...process.env, ...memoryRuntime(memoryBytesDefault).environment };
  const [times] = await once(fork(commitsPath, [folder, String(bytes)], { env }), "message");
  return times as CommitTimes;
}

async function forkServer(
  path: string,
  given: readonly (string | number)[],
): Promise<{ child: ChildProcess; port: number }> {
  const child = fork(path, given.map(String));
  const [{ port }] = (await once(child, "message")) as [{ port: number }];
  return { child, port };
}

async function connectTo(port: number): Promise<net.Socket> {
  const socket = net.connect({ host: "127.0.0.1", port, noDelay: true });
  await once(socket, "connect");
  return socket;
}

async function withTempFolder<T>(act: (folder: string) => Promise<T>): Promise<T> {
  const folder = mkdtempSync(join(tmpdir(), "endisk-floor-"));
  try {
    return await act(folder);
  } finally {
    rmSync(folder, { recursive: true });
  }
}

function cpuUsOf(count: number, step: () => unknown): number {
  const before = process.cpuUsage();
  for (let at = 0; at < count; at += 1) step();
  const { user, system } = process.cpuUsage(before);
  return (user + system) / count;
}
