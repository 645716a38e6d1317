import { type ChildProcess, fork } from "node:child_process";
import { randomBytes } from "node:crypto";
import { on, once } from "node:events";
import net from "node:net";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { endProcess } from "../../harness/end-process-io.ts";
import { hangMsMax } from "../../harness/wait-io.ts";
import type { Job } from "../jobs/jobs.ts";
import { cpuSeconds, mainThreadSeconds, memoryBytes } from "../jobs/process-cost.ts";
import { figuresOfTimes, type Measured } from "../results/measured.ts";
import type { BareBrickSetup } from "./bare-brick.ts";

/**
 * The CPU time of a large write depends on the machine, so it needs a yardstick from the same run.
 * The floor is the least that such a write costs in Node.js: a chain of one bare process for each
 * copy. This process plays the host, and is not counted.
 */

const bareBrickPath = fileURLToPath(new URL("bare-brick.ts", import.meta.url));
/** The bare bricks have no caches, and little code to compile. */
const warmUpSeconds = 1;

export async function measureWriteFloor(
  folder: string,
  job: Job,
  { copies, seconds }: { copies: number; seconds: number },
): Promise<Measured> {
  const { name, depth, blockBytes } = job;
  const bricks = Array.from({ length: copies }, () => fork(bareBrickPath));
  try {
    let chain: net.Socket | undefined;
    for (const brick of bricks.toReversed()) {
      const path = join(folder, `floor-${brick.pid}`);
      chain = await connectBrick(brick, { path, blockBytes, depth }, chain);
    }
    await timeWrites(chain!, job, warmUpSeconds);
    const pids = bricks.map((brick) => brick.pid!);
    const gateway = pids.slice(0, 1);
    const before = { cpu: cpuSeconds(pids), gateway: mainThreadSeconds(gateway) };
    const startMs = performance.now();
    const tookMs = await timeWrites(chain!, job, seconds);
    return {
      target: "floor",
      job: name,
      depth,
      ...figuresOfTimes(tookMs, { blockBytes, seconds: (performance.now() - startMs) / 1000 }),
      clientCpuPercent: 0,
      cpuUsPerCommand: ((cpuSeconds(pids) - before.cpu) * 1e6) / tookMs.length,
      gatewayUsPerCommand: ((mainThreadSeconds(gateway) - before.gateway) * 1e6) / tookMs.length,
      memoryBytes: memoryBytes(pids),
      diskBytesPerByte: null,
    };
  } finally {
    await Promise.all(bricks.map((brick) => endProcess(brick, "SIGKILL")));
  }
}

/** Hands the brick its connection to the next one, and returns the connection to this brick. */
async function connectBrick(
  brick: ChildProcess,
  setup: Omit<BareBrickSetup, "senderPort">,
  nextBrick: net.Socket | undefined,
): Promise<net.Socket> {
  const server = net.createServer({ noDelay: true }).listen(0, "127.0.0.1");
  await once(server, "listening");
  brick.send({ ...setup, senderPort: (server.address() as net.AddressInfo).port }, nextBrick);
  const [socket] = await Promise.race([once(server, "connection"), once(brick, "exit")]);
  server.close();
  if (!(socket instanceof net.Socket)) throw new Error("a process of the floor did not start");
  return socket;
}

/** Keeps the job's depth of writes in flight, and returns the latency of each in milliseconds. */
async function timeWrites(gateway: net.Socket, job: Job, seconds: number): Promise<number[]> {
  const block = randomBytes(job.blockBytes);
  const endMs = performance.now() + seconds * 1000;
  const sentAtMs: number[] = [];
  const tookMs: number[] = [];
  const fillQueue = () => {
    while (sentAtMs.length < job.depth && performance.now() < endMs) {
      sentAtMs.push(performance.now());
      gateway.write(block);
    }
  };
  fillQueue();
  const signal = AbortSignal.timeout(seconds * 1000 + hangMsMax);
  for await (const [answers] of on(gateway, "data", { close: ["close"], signal })) {
    for (const atMs of sentAtMs.splice(0, answers.length)) tookMs.push(performance.now() - atMs);
    fillQueue();
    if (sentAtMs.length === 0) return tookMs;
  }
  throw new Error("a process of the floor has ended");
}
