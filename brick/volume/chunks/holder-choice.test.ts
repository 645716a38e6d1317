import assert from "node:assert/strict";
import { test } from "node:test";
import { makeCluster } from "../../../test/testing/volume/gateway-bench.ts";
import { KiB, MiB } from "../../sizes.ts";
import { BrickLatency } from "./brick-latency.ts";
import type { ChunkContext } from "./chunk-context.ts";
import { chooseHolder, sourceOf } from "./holder-choice.ts";

const machine = (name: string) => ({ machine: { id: name, name, kernel: name } });

/** The gateway on brick 1 of four. */
function gateway() {
  const cluster = makeCluster(60);
  const { platform } = cluster.brick(1);
  const parts = { platform, health: new BrickLatency(50), self: 1, state: () => cluster.state };
  return { cluster, context: parts as ChunkContext };
}

interface Load {
  readonly bytes: number;
  readonly depth: number;
  readonly linkMbit?: number;
  /** How long each request waits for other gateways' reads, at every disk. */
  readonly othersMs?: number;
}

/** Reads for 2 s from a model of SATA flash. Each chunk is on brick 1, and on brick 2 or 3. */
async function measure({ bytes, depth, linkMbit = 1000, othersMs = 0 }: Load) {
  const { cluster, context } = gateway();
  const { time } = cluster;
  const idleAtMs = new Map<number | "link", number>();
  const use = (what: number | "link", fromMs: number, forMs: number) => {
    idleAtMs.set(what, Math.max(fromMs, idleAtMs.get(what) ?? 0) + forMs);
    return idleAtMs.get(what)!;
  };
  const counts = { own: 0, far: 0 };
  const read = () => {
    const holders = [1, cluster.prng.between(2, 3)];
    const brick = chooseHolder(context, holders, { turn: 0, bytes })!;
    const leave = context.health.reads.begin(sourceOf(context, brick), bytes, time.nowMs);
    let dueMs = use(brick, time.nowMs, 0.015 + (2 * bytes) / MiB) + 0.1 + othersMs;
    if (brick !== 1) dueMs = use("link", dueMs, (8 * bytes) / linkMbit / 1000);
    time.after(dueMs - time.nowMs, () => {
      leave(time.nowMs);
      counts[brick === 1 ? "own" : "far"] += 1;
      read();
    });
  };
  for (let count = 0; count < depth; count += 1) read();
  await time.run(2000);
  return { ...counts, perSecond: (counts.own + counts.far) / 2 };
}

test("reads at depth 1 stay on the gateway's own disk", async () => {
  for (const bytes of [4 * KiB, MiB]) assert.equal((await measure({ bytes, depth: 1 })).far, 0);
});

test("deep small reads fill both the own disk and the link", async () => {
  // The disk gives 44,000 a second, and the link 30,000.
  const { perSecond } = await measure({ bytes: 4 * KiB, depth: 32 });
  assert.ok(perSecond > 68_000, `${perSecond}`);
});

test("large reads stay on the own disk while the other disks are as busy", async () => {
  const { own, far } = await measure({ bytes: MiB, depth: 8, othersMs: 10 });
  assert.ok(far < own / 20, `${far} and ${own}`);
});

test("a slow link gets few reads, and a fast one gets many", async () => {
  const slow = await measure({ bytes: MiB, depth: 8, linkMbit: 100 });
  assert.ok(slow.own > 950 && slow.far < 20, JSON.stringify(slow));
  const fast = await measure({ bytes: MiB, depth: 8, linkMbit: 25_000 });
  assert.ok(fast.perSecond > 1100, JSON.stringify(fast));
});

test("a spinning disk on the gateway's machine comes after far flash, and before other bricks", () => {
  const { cluster, context } = gateway();
  for (const brick of [1, 3]) cluster.setBrick(brick, { ...machine("a"), deviceClass: "ssd" });
  const chosen = () => [0, 1].map((turn) => chooseHolder(context, [2, 3], { turn, bytes: KiB }));
  assert.deepEqual(chosen(), [3, 3]);
  cluster.setBrick(3, { deviceClass: "hdd" });
  assert.deepEqual(chosen(), [3, 3]);
  cluster.setBrick(2, { deviceClass: "ssd" });
  assert.deepEqual(chosen(), [2, 2]);
});

test("a read does not leave a busy holder for one that is bypassed, or has timed out", () => {
  const { cluster, context } = gateway();
  const { health } = context;
  const { nowMs } = cluster.time;
  health.reads.begin(sourceOf(context, 1), KiB, nowMs - 5)(nowMs);
  health.reads.begin(sourceOf(context, 1), KiB, nowMs);
  const chosen = (other: number) => chooseHolder(context, [1, other], { turn: 0, bytes: KiB });
  cluster.setBrick(2, { isBypassed: true });
  health.timedOut(3, nowMs);
  assert.deepEqual([2, 3, 4].map(chosen), [1, 1, 4]);
});
