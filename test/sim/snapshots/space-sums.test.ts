import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../../brick/platform/prng.ts";
import { grainBytes, KiB, MiB } from "../../../brick/sizes.ts";
import type { DryRun } from "../../../control/api/dry-run/dry-run.ts";
import { brickSpaceMessage } from "../../../control/node/brick-space.ts";
import { spaceText } from "../../../tools/endisk/commands/space.ts";
import { KnownDisk } from "../engine/known-disk.ts";
import { SimCluster, someSeeds, volumeName } from "../sim-cluster.ts";
import { dataBytes, protect, startForCodes, untilSwept } from "../testing/codes.ts";

/** The space report and the preview of a deletion, against a model and against the bricks. */

const copies = 2;
const blockBytes = 4 * KiB;
const blockCount = 96;
const deletion = "POST /v1/snapshots/delete";

async function spaceOf(cluster: SimCluster) {
  let report = await cluster.api("GET /v1/space");
  // A count of many clones can outlast one request, which then says so.
  for (let left = 3; report.count === "earlier" && left > 0; left -= 1) {
    report = await cluster.api("GET /v1/space");
  }
  assert.equal(report.count, "current");
  const { usedBytes, parts } = report.cluster!;
  const { savedBytes, ...added } = parts;
  assert.equal(Object.values(added).reduce((sum, bytes) => sum + bytes) - savedBytes, usedBytes);
  const namedBytes = parts.dataBytes + parts.historyBytes + parts.sharedBytes + parts.deletedBytes;
  const rows = report.volumes.map((it) => [
    it.name,
    [it.dataBytes, it.historyBytes, it.sharedBytes],
  ]);
  return { ...parts, usedBytes, namedBytes, volumes: Object.fromEntries(rows), report };
}

async function preview(cluster: SimCluster, fields: object): Promise<DryRun> {
  return (await cluster.api(deletion, { ...fields, dryRun: true } as never)) as unknown as DryRun;
}

/** Which write each block of each volume, snapshot and recovery point has; 0 is none. */
class Model {
  readonly volumes = new Map([[volumeName, new Array<number>(blockCount).fill(0)]]);
  /** The recovery points have no name. */
  past: { name?: string; volume: string; blocks: readonly number[] }[] = [];
  #writeCount = 0;

  change(volume: string, first: number, count: number, isUnmap: boolean): void {
    const blocks = this.volumes.get(volume)!;
    for (let at = first; at < first + count; at += 1) blocks[at] = isUnmap ? 0 : ++this.#writeCount;
  }

  keep(volume: string, name?: string): void {
    this.past.push({ ...(name && { name }), volume, blocks: [...this.volumes.get(volume)!] });
  }

  readBy(volume: string, without: readonly string[] = []): Set<number> {
    const past = this.past.filter((it) => it.volume === volume && !without.includes(it.name!));
    return written([...this.volumes.get(volume)!, ...past.flatMap(({ blocks }) => blocks)]);
  }

  bytesWithout(snapshots: readonly string[]): number {
    return bytesOf(written(this.volumes.keys().flatMap((it) => this.readBy(it, snapshots))));
  }

  partsOf(volume: string): number[] {
    const others = this.volumes.keys().filter((it) => it !== volume);
    const theirs = written(others.flatMap((it) => this.readBy(it)));
    const now = written(this.volumes.get(volume)!);
    const history = this.readBy(volume).difference(now).difference(theirs);
    return [now.difference(theirs), history, now.intersection(theirs)].map(bytesOf);
  }
}

const written = (blocks: Iterable<number>) => new Set(blocks).difference(new Set([0]));
const bytesOf = ({ size }: Set<number>) => size * blockBytes * copies;

for (const seed of someSeeds(20)) {
  test(`every figure equals the model's through snapshots, clones and rollbacks, seed ${seed}`, async () => {
    const cluster = await SimCluster.start({ seed, shardCount: 2, copies });
    const [prng, model] = [new Prng(seed), new Model()];
    const below = (count: number) => Math.floor(prng.unit() * count);
    const pick = <Item>(items: readonly Item[]) => items[below(items.length)]!;
    const snapshots = () => model.past.filter(({ name }) => name !== undefined);
    const disks = new Map([[volumeName, cluster.disk]]);
    const steps: Record<string, (volume: string, name: string) => Promise<unknown>> = {
      async write(volume) {
        const first = below(blockCount);
        const count = 1 + below(Math.min(40, blockCount - first));
        const isUnmap = below(6) === 0;
        await disks
          .get(volume)!
          [isUnmap ? "unmap" : "write"](first * blockBytes, count * blockBytes);
        model.change(volume, first, count, isUnmap);
      },
      async snapshot(volume, name) {
        await cluster.snapshot(name, volume);
        model.keep(volume, name);
      },
      async clone(_volume, as) {
        const { volume: name, name: snapshot, blocks } = pick(snapshots());
        await cluster.api("POST /v1/volumes/{name}/clone", { name, snapshot, as });
        model.volumes.set(as, [...blocks]);
        disks.set(as, new KnownDisk(cluster, as));
      },
      async rollback() {
        const { volume: name, name: snapshot, blocks } = pick(snapshots());
        const { undo } = await cluster.api("POST /v1/volumes/{name}/rollback", { name, snapshot });
        const { items } = await cluster.api("GET /v1/snapshots", { volume: name });
        model.keep(name, items.find((it) => it.name === undo)!.id);
        model.volumes.set(name, [...blocks]);
      },
      async delete() {
        const names = [...new Set([1, 2, 3].map(() => pick(snapshots()).name!))];
        await spaceOf(cluster);
        const { freedBytes } = await preview(cluster, { names });
        assert.equal(freedBytes, model.bytesWithout([]) - model.bytesWithout(names));
        await cluster.api(deletion, { names });
        model.past = model.past.filter(({ name }) => !names.includes(name!));
      },
    };
    const round = "write snapshot write snapshot write snapshot clone write write snapshot";
    const order = `${round} rollback write ${round} delete `.repeat(3).trim().split(" ");
    for (const [at, step] of order.entries()) {
      await steps[step]!(pick([...model.volumes.keys()].slice(-3)), `n${at}`);
      if (step === "snapshot") continue;
      const { volumes, namedBytes } = await spaceOf(cluster);
      const wanted = [...model.volumes.keys()].map((name) => [name, model.partsOf(name)]);
      assert.deepEqual(volumes, Object.fromEntries(wanted), `after step ${at}, ${step}`);
      assert.equal(namedBytes, model.bytesWithout([]));
    }
    const { items } = await cluster.api("GET /v1/snapshots");
    for (const { id, name, onlyBytes } of items) {
      assert.equal(copies * onlyBytes!, model.bytesWithout([]) - model.bytesWithout([id, name]));
    }
    const last = await spaceOf(cluster);
    assert.ok(last.dataBytes > 0 && last.historyBytes > 0 && last.sharedBytes > 0);
  });
}

test("three snapshots that free nothing alone show what they hold, and a range frees it", async () => {
  const cluster = await SimCluster.start({ shardCount: 2, copies });
  await cluster.disk.write(0, MiB);
  for (const name of ["mon", "tue", "wed"]) await cluster.snapshot(name);
  await cluster.disk.write(0, MiB / 2);
  await cluster.snapshot("thu");
  const { report, volumes } = await spaceOf(cluster);
  assert.deepEqual(volumes[volumeName], [2 * MiB, MiB, 0]);
  assert.match(spaceText(report), /2MiB +1MiB +0B +4\n\nused, with all copies +3MiB\n/);
  assert.equal((await preview(cluster, { from: "tue" })).freedBytes, 0);
  assert.deepEqual((await preview(cluster, { to: "wed" })).losses, [
    `3 snapshots of volume ${volumeName} are deleted: mon, tue, wed`,
    "this frees 1MiB on the bricks",
  ]);
  assert.match(await cluster.refusal(deletion, { from: "wed", to: "mon" }), /mon is the older/);
  assert.match(await cluster.refusal(deletion, {}), /^invalid: give names/);
  assert.match(await cluster.refusal(deletion, { names: ["mon", "sun"] }), /no snapshot sun/);
  const until = new Date(cluster.state.wallTimeMs + 86_400_000).toISOString();
  await cluster.api("POST /v1/snapshots/{name}/lock", { name: "thu", until });
  assert.match(await cluster.refusal(deletion, { from: "mon" }), /locked/);
  assert.equal(cluster.state.snapshots.length, 4, "a refusal deletes none");
  await cluster.api(deletion, { from: "mon", to: "wed" });
  await cluster.poll(() => cluster.storedBytes === 2 * MiB);
  await cluster.run(2000);
  const after = await spaceOf(cluster);
  assert.equal(after.usedBytes, 2 * MiB + after.overheadBytes);
});

for (const writeBytes of [4 * grainBytes, blockBytes]) {
  test(`overwrites of ${writeBytes} bytes under snapshots count as used at once`, async () => {
    // Without garbage collection, which would correct a wrong estimate.
    const cluster = await SimCluster.start({ bricks: 1, copies: 1, shardCount: 1, timing: {} });
    await cluster.disk.write(0, 4 * grainBytes);
    await cluster.run(5000);
    const { gcEpoch } = cluster.state;
    for (let at = 0; at < 12; at += 1) {
      await cluster.snapshot(`s${at}`);
      await cluster.disk.write((at * writeBytes) % (4 * grainBytes), writeBytes);
    }
    await cluster.run(500);
    const { space, chunks } = await cluster.api("GET /v1/status");
    assert.equal(cluster.state.gcEpoch, gcEpoch);
    assert.equal(space.usedBytes - chunks.overheadBytes, 4 * grainBytes + 12 * writeBytes);
    assert.equal((await spaceOf(cluster)).usedBytes, space.usedBytes);
  });
}

test("the parts equal what the bricks store, with a journal, a code, compression and deletions", async () => {
  const cluster = await startForCodes();
  const text = (seed: number) => Buffer.alloc(grainBytes, new Prng(seed).fill(Buffer.alloc(8192)));
  for (let at = 0; at < 4; at += 1) await cluster.disk.write(at * grainBytes, text(at));
  await cluster.clone("copy");
  await cluster.disks.get("copy")!.write(0, text(9));
  await cluster.snapshot("old");
  await cluster.disk.write(0, 6 * grainBytes);
  await protect(cluster, { dataFragments: 4, compress: true });
  const logged = await cluster.volume("logged", { copies: 3 });
  await logged.write(0, 2 * grainBytes);
  const journal = { name: "logged", windowSeconds: 3600, everySeconds: 1 };
  await cluster.api("POST /v1/volumes/{name}/journal", journal);
  for (let at = 0; at < 3; at += 1) {
    await cluster.run(3000);
    await logged.write(0, grainBytes);
  }
  await cluster.volume("gone", { filledGrains: 2 });
  await cluster.api("POST /v1/volumes/{name}/delete", { name: "gone" });
  await untilSwept(cluster);
  await cluster.run(3000);
  const space = await spaceOf(cluster);
  assert.equal(space.namedBytes, cluster.storedBytes);
  assert.deepEqual([space.unreclaimedBytes, space.savedBytes], [0, 0]);
  assert.deepEqual(space.volumes.logged, [6 * grainBytes, 9 * grainBytes, 0]);
  assert.equal(space.deletedBytes, 4 * grainBytes);
  assert.ok(space.sharedBytes < 1.25 * dataBytes, "coded and compressed");
  assert.equal(space.volumes.copy[2], space.sharedBytes);
  const { freedBytes = 0 } = await preview(cluster, { names: ["copy", "old"] });
  assert.ok(freedBytes > 0 && freedBytes < grainBytes / 2, `${freedBytes} of a compressed grain`);
  await cluster.api(deletion, { names: ["copy", "old"] });
  await cluster.poll(() => cluster.storedBytes === space.namedBytes - freedBytes);
});

test("equal data count for each volume, and as saved in the sum", async () => {
  const cluster = await SimCluster.start({ bricks: 2, shardCount: 2, copies });
  await (await cluster.volume("twin")).write(0, await cluster.disk.write(0, MiB));
  const { dataBytes, savedBytes } = await spaceOf(cluster);
  assert.deepEqual([dataBytes, savedBytes], [4 * MiB, 2 * MiB]);
});

test("a project sees only its own volumes, and a shard without a count is not hidden", async () => {
  const cluster = await SimCluster.start({ shardCount: 4, copies });
  await cluster.api("POST /v1/projects", { name: "red" });
  await cluster.volume("own", { project: "red", filledGrains: 1 });
  const seen = await cluster.operatorOf("red").api("GET /v1/space");
  assert.deepEqual([seen.cluster, seen.volumes.map(({ name }) => name)], [undefined, ["own"]]);
  await cluster.snapshot("kept");
  // Primaries follow the volume's gateway, and a shard that moves meanwhile is counted again.
  await cluster.run(10_000);
  const silent = cluster.state.shards[0]!.primary;
  const asked = cluster.bricks.find((brick) => brick !== silent)!;
  cluster.lose(silent, brickSpaceMessage.type);
  assert.equal((await cluster.at(asked).api("GET /v1/space")).count, "incomplete");
});
