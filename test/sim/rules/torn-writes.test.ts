import assert from "node:assert/strict";
import { test } from "node:test";
import { type BrickNumber, grainBytes, KiB, MiB, sectorBytes } from "../../../brick/sizes.ts";
import type { SimFile } from "../platform/sim-file.ts";
import { SimCluster } from "../sim-cluster.ts";
import { flipBit } from "../testing/bit-flips.ts";
import { problemsAt } from "../testing/status.ts";

/** The power of all machines fails in the middle of a write. */

const pauseMsMax = 15_000;
const tornGrain = 2;

function logFiles(cluster: SimCluster, brick: BrickNumber): SimFile[] {
  const { disk } = cluster.world.machine(brick);
  return disk.paths().flatMap((path) => (/^(log\/|raft\/log-)/.test(path) ? disk.file(path)! : []));
}

/**
 * Returns a function that cuts the power of all, and counts the torn writes. A sector with the
 * text gets the content that it has now, and all other sectors are written.
 */
function prepareTear(cluster: SimCluster, text: string, bricks = cluster.bricks): () => number {
  const files = () => bricks.flatMap((brick) => logFiles(cluster, brick));
  const before = new Map(files().map((file) => [file, file.read(0, file.sizeBytes)]));
  return () => {
    cluster.kill(...cluster.bricks);
    const torn = files().filter((file) => {
      const textAt = file.read(0, file.sizeBytes).indexOf(text);
      if (textAt < 0) return false;
      const at = textAt - (textAt % sectorBytes);
      const old = before.get(file)?.subarray(at, at + sectorBytes) ?? Buffer.alloc(0);
      file.write(at, [Buffer.concat([old], sectorBytes)]);
      file.endSync(file.beginSync());
      return true;
    });
    cluster.crash(...cluster.bricks);
    return torn.length;
  };
}

/** Data that have the text in a sector of their own. */
function dataWith(text: string, lengthBytes: number): Buffer {
  const data = Buffer.alloc(lengthBytes, "filler");
  data.write(text, 2 * KiB);
  return data;
}

async function startWrite(cluster: SimCluster, text: string, lengthBytes: number) {
  const volume = await cluster.disk.open(cluster.disk.primary);
  void volume.write(tornGrain * grainBytes, [dataWith(text, lengthBytes)]);
}

const writes = {
  "a batch of the log": (cluster: SimCluster, text: string) => startWrite(cluster, text, 16 * KiB),
  "a slot": (cluster: SimCluster, text: string) => startWrite(cluster, text, grainBytes),
  "Raft's log": async (cluster: SimCluster, text: string) => {
    const { control } = cluster.node(cluster.raftLeader);
    void control.submit({ type: "noteClone", number: 1, address: `${text}:7000` });
  },
};

for (const [what, write] of Object.entries(writes)) {
  test(`after a power cut tears ${what}, any two machines of three serve`, async () => {
    const cluster = await SimCluster.start({ capacityBytes: 256 * MiB });
    const { clock } = cluster.world;
    await cluster.disk.scatter({}, 8);
    for (const off of cluster.bricks) {
      await cluster.disk.writeText(1, 1, `acknowledged before ${off} stays off`);
      const text = `torn${off}`;
      for (const brick of cluster.bricks) {
        cluster.world.machine(brick).disk.dials.syncMs = [100, 100];
      }
      const tear = prepareTear(cluster, text);
      await write(cluster, text);
      await cluster.run(50);
      assert.ok(tear() >= 2, "two bricks have a torn write");
      for (const brick of cluster.bricks) cluster.world.machine(brick).disk.dials.syncMs = [1, 1];
      const startMs = clock.nowMs;
      await cluster.boot(...cluster.bricks.filter((brick) => brick !== off));
      await cluster.disk.verify({ retry: true });
      await cluster.disk.scatter({ retry: true }, 8);
      assert.ok(clock.nowMs - startMs < pauseMsMax, `${clock.nowMs - startMs} ms`);
      const problems = await problemsAt(cluster, cluster.otherThan(off));
      assert.deepEqual(
        problems.filter(({ code }) => /damage/.test(code)),
        [],
      );
      await cluster.bringBack(off);
    }
  });
}

const roles = ["primary", "backup replica"] as const;

/** Answers a write, which is then the last one in the logs of both replicas. */
async function withLastWrite(role: (typeof roles)[number]) {
  const cluster = await SimCluster.start({ capacityBytes: 256 * MiB });
  await cluster.disk.writeText(1, 0, "attaches the volume");
  await cluster.run(3000);
  await cluster.settled();
  const { primary, members } = cluster.shard(cluster.disk.record.shards[0]);
  const backup = members.find((brick) => brick !== primary)!;
  const [harmed, intact] = role === "primary" ? [primary, backup] : [backup, primary];
  const tear = prepareTear(cluster, "answered", [harmed]);
  await cluster.disk.write(tornGrain * grainBytes, dataWith("answered", 16 * KiB));
  return { cluster, harmed, intact, tear };
}

test("a replica with a flipped bit in its last write waits for the intact one", async () => {
  for (const role of roles) {
    const { cluster, harmed, intact } = await withLastWrite(role);
    cluster.crash(...cluster.bricks);
    flipBit(cluster, "answered", harmed);
    await cluster.boot(...cluster.bricks.filter((brick) => brick !== intact));
    await cluster.until(() => cluster.isDown(intact) && cluster.isLeased(harmed));
    assert.equal(await cluster.answerTo(cluster.disk.askRead(harmed, tornGrain)), null);
    await cluster.bringBack(intact);
    await cluster.disk.verify({ retry: true });
  }
});

test("damage that looks like a torn write loses nothing if all replicas start", async () => {
  for (const role of roles) {
    const { cluster, harmed, tear } = await withLastWrite(role);
    assert.equal(tear(), 1);
    await cluster.bringBack(...cluster.bricks);
    assert.equal(cluster.node(harmed).store.damaged, false);
    await cluster.disk.verify({ retry: true });
  }
});
