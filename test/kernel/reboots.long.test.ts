import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { RealCluster } from "../harness/real-cluster-io.ts";
import { assertDone, buildGuest, guestOf, runGuest } from "./guest-io.ts";

/** A rolling reboot under Linux's initiator and multipath, set up as the guide says. */

const bricks = [1, 2, 3];
const spreadMsMax = 5 * 60_000;
const cluster = new RealCluster({
  volumes: Array.from({ length: 30 }, (_, at) => `disk${at + 1}:1GiB`),
});

before(() => Promise.all([buildGuest("amd64"), cluster.startSeparately()]));
after(() => cluster.dispose());

test("bricks reboot in turn without an I/O error or a copied byte, and volumes spread again", async (context) => {
  let startedMs = 0;
  const actions: Record<string, (brick: number) => Promise<void>> = {
    stop: async (brick) => {
      await cluster.waitFullyReplicated();
      await assertNothingCopied();
      context.diagnostic(`before brick ${brick} stops, the bricks serve ${await servedCounts()}`);
      cluster.signal(brick, "SIGTERM");
      await cluster.waitGone(brick);
    },
    start: async (brick) => {
      startedMs = performance.now();
      cluster.restartBrick(brick);
      await cluster.waitHealthy(brick);
    },
    spread: async () => {
      const counts = await waitSpread(startedMs + spreadMsMax);
      const seconds = Math.round((performance.now() - startedMs) / 1000);
      context.diagnostic(`${seconds} s after the last start, the bricks serve ${counts}`);
      await assertNothingCopied();
      await cluster.endisk("volume", "create", "finished", "--size", "1MiB");
    },
  };
  const failed = new AbortController();
  let acting = Promise.resolve();
  const run = await runGuest({
    ...guestOf(cluster, ["reboots"]),
    kernel: "amd64",
    signal: failed.signal,
    asked: ([verb, brick]) => {
      acting = acting.then(() => actions[verb!]!(Number(brick)));
      acting.catch((error) => failed.abort(error));
    },
  });
  assertDone(context, run);
});

/** A restart resets a brick's counters, so they are checked before each stop. */
async function assertNothingCopied(): Promise<void> {
  for (const name of ["endisk_repair_bytes_total", "endisk_rebalance_bytes_total"]) {
    assert.equal(await cluster.total(name, bricks), 0, name);
  }
}

async function servedCounts(): Promise<number[]> {
  const { volumes } = await cluster.status();
  return bricks.map((brick) => volumes.filter(({ servedBy }) => servedBy === brick).length);
}

/** Waits until the spread has been even for 20 s, in which a host could undo moves with ALUA. */
async function waitSpread(deadlineMs: number): Promise<number[]> {
  for (let unevenMs = performance.now(); ; await sleep(2_000)) {
    const counts = await servedCounts();
    if (counts.some((count) => count < 8 || count > 12)) unevenMs = performance.now();
    assert.ok(unevenMs < deadlineMs, `the bricks serve ${counts} volumes`);
    if (performance.now() - unevenMs >= 20_000) return counts;
  }
}
