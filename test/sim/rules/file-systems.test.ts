import assert from "node:assert/strict";
import { test } from "node:test";
import { isOutOfSpace } from "../../../brick/cluster/space/brick-space.ts";
import { grainBytes, MiB } from "../../../brick/sizes.ts";
import { assertBelow, roles, sceneFor, useFor } from "../handover/scene.ts";
import type { DiskDials, SimDiskStore } from "../platform/sim-disk.ts";
import { SimCluster } from "../sim-cluster.ts";

/** File systems that run out in ways that their free bytes do not show, or that reserve nothing. */

/** Time for a brick to set aside the space that it needs on a full disk. */
const reserveMs = 15_000;

function limit(disk: SimDiskStore, dials: Partial<DiskDials>): () => void {
  const before = { ...disk.dials };
  Object.assign(disk.dials, dials);
  return () => Object.assign(disk.dials, before);
}

async function fullText(cluster: SimCluster): Promise<string | undefined> {
  const { problems } = (await cluster.api("GET /v1/status")).health;
  return problems.find(({ code }) => code === "brick_full")?.what;
}

for (const role of roles) {
  test(`a ${role} whose disk refuses every write costs hosts no more than a dead one`, async () => {
    const { cluster, victim, portal } = await sceneFor(role);
    const machine = cluster.world.machine(victim);
    const { disk, bootCount } = machine;
    const makeSpace = limit(disk, { capacityBytes: 0, reservesNothing: true });
    assertBelow(await useFor(cluster, portal, 12_000, true), 5000);
    assert.ok(disk.refusals.writes > 0 && disk.refusals.flushes > 0);
    assert.ok(isOutOfSpace(cluster.state.bricks[victim]));
    assert.equal(await fullText(cluster), `the file system of brick ${victim} is full`);
    makeSpace();
    await cluster.until(() => !cluster.state.bricks[victim]!.full);
    await useFor(cluster, portal, 1000, true);
    assert.deepEqual([machine.running, machine.bootCount], [true, bootCount]);
    cluster.crash(...cluster.bricks);
    await cluster.boot(...cluster.bricks);
    assert.equal(cluster.node(victim).store.damage.length, 0);
    await cluster.disk.verifyRange(0, 16 * grainBytes, { retry: true });
  });
}

test("the simulator expects repair after a write that leaves out a full file system", async () => {
  const cluster = await SimCluster.start({ copies: 3 });
  const makeSpace = limit(cluster.world.machine(3).disk, { quotaBytes: 0 });
  await cluster.until(() => isOutOfSpace(cluster.state.bricks[3]));
  await cluster.disk.write(0, grainBytes, { retry: true });
  assert.equal(cluster.state.bricks[3]!.status, "up");
  makeSpace();
  await cluster.until(() => cluster.copiedBytes > 0);
  assert.ok(cluster.everShort);
});

interface Way {
  readonly cause: string;
  readonly reservesNothing?: true;
  /** Whether the brick's own data reach the limit. Otherwise it is there at once. */
  readonly isFilledByBrick?: true;
  dials(disk: SimDiskStore): Partial<DiskDials>;
}

const quota = " (its quota is used up)";
const inodes = " (no inodes are left)";
const ways: Record<string, Way> = {
  "reaches its quota": {
    cause: quota,
    isFilledByBrick: true,
    dials: (disk) => ({ quotaBytes: disk.usedBytes() + 72 * MiB }),
  },
  "finds its quota used up": { cause: quota, dials: (disk) => ({ quotaBytes: disk.usedBytes() }) },
  "reaches the last inodes": {
    cause: inodes,
    isFilledByBrick: true,
    dials: (disk) => ({ filesMax: disk.paths().length + 40 }),
  },
  "fills a disk that reserves nothing": {
    cause: "",
    reservesNothing: true,
    isFilledByBrick: true,
    dials: (disk) => ({ capacityBytes: disk.usedBytes() + 84 * MiB }),
  },
  "finds a disk full that reserves nothing": {
    cause: "",
    reservesNothing: true,
    dials: (disk) => ({ capacityBytes: disk.usedBytes() }),
  },
};

for (const [name, way] of Object.entries(ways)) {
  test(`a brick that ${name} says so, and still starts, reads and trims`, async () => {
    const sizes = { capacityBytes: 256 * MiB, segmentBytes: MiB };
    const cluster = await SimCluster.start({ bricks: 1, copies: 1, shardCount: 1, ...sizes });
    const machine = cluster.world.machine(1);
    const { disk } = machine;
    if (way.reservesNothing) {
      disk.dials.reservesNothing = true;
      await cluster.reboot(1);
    }
    await cluster.disk.write(0, MiB);
    await cluster.run(reserveMs);
    const { bootCount } = machine;
    const makeSpace = limit(disk, way.dials(disk));
    // The last write may be refused, so these are not read back.
    let grain = 16;
    const writeUntilFull = async () => {
      for (; !cluster.node(1).store.isFileSystemFull; grain += 1)
        await cluster.answerTo(cluster.disk.askWrite(1, grain, `${grain}`, grainBytes));
    };
    await writeUntilFull();
    const expected = `the file system of brick 1 is full${way.cause}`;
    for (let look = 0; look < 8; look += 1) {
      await cluster.run(700);
      assert.equal(await fullText(cluster), expected);
    }
    await cluster.disk.unmap(0, grainBytes);
    assert.deepEqual([machine.running, machine.bootCount], [true, bootCount]);
    if (way.isFilledByBrick) assert.equal(cluster.node(1).store.postponesCheckpoints, false);
    cluster.crash(1);
    await cluster.boot(1);
    await cluster.disk.verifyRange(0, MiB, { retry: true });
    await cluster.disk.unmap(grainBytes, grainBytes, { retry: true });
    // A brick that stopped just above its floor finds that out when its log grows again.
    if (way.isFilledByBrick) await writeUntilFull();
    await cluster.run(1000);
    assert.equal(await fullText(cluster), expected);
    makeSpace();
    await cluster.poll(async () => (await fullText(cluster)) === undefined);
    await cluster.disk.write(0, MiB, { retry: true });
  });
}
