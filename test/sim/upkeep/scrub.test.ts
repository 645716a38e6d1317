import assert from "node:assert/strict";
import { test } from "node:test";
import { KiB } from "../../../brick/sizes.ts";
import { checkpoint, damageAt, startForDamage, tryBoot } from "../testing/damage.ts";

/** The length of a day in this test. One scrub pass takes many such days. */
const dayMs = 4000;
const daysMax = 30;

test("a brick that crashes every day and takes no writes still completes its scrub", async () => {
  const cluster = await startForDamage({
    healOptions: { scrubBytesPerSecondMin: 64 * KiB, scrubSaveEveryMs: 1000 },
  });
  const last = Buffer.alloc(64 * KiB, "the end of the log ");
  await cluster.disk.write(64 * KiB, last);
  // Checkpoint, so that only the scrub can find the damage, not log replay at start-up.
  await checkpoint(cluster, 1);
  const { disk } = cluster.world.machine(1);
  const targets = disk.paths().flatMap((path) => {
    const file = disk.file(path)!;
    const atBytes = file.read(0, file.sizeBytes).indexOf(last);
    return atBytes < 0 ? [] : [{ path, atBytes }];
  });
  assert.equal(targets.length, 1);
  damageAt(cluster, 1, targets[0]!, "bit flip");
  let days = 0;
  while (cluster.node(1).store.counters.corruptChunks === 0) {
    days += 1;
    assert.ok(days <= daysMax, "the scrub never reaches the end of the log");
    cluster.crash(1);
    assert.equal(await tryBoot(cluster, 1), null);
    await cluster.run(dayMs);
  }
  assert.ok(days > 2, `found after ${days} days: a single run reaches it`);
});
