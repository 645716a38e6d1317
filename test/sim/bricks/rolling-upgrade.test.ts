import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../../brick/platform/prng.ts";
import type { FeatureLevels } from "../../../brick/rpc/feature-level.ts";
import { type BrickNumber, grainBytes, KiB, MiB } from "../../../brick/sizes.ts";
import { SimCluster } from "../sim-cluster.ts";
import { apiAt } from "../testing/sim-api.ts";
import { nextBuild, previousBuild } from "./next-build.ts";

const pieceBytes = 4 * KiB;
const answerMsMax = 120_000;
/** Number of grains that are rewritten continuously, in small pieces. */
const grains = 4;

/** Three bricks of the previous build, and an initiator that never pauses. */
class UpgradeScene {
  readonly cluster: SimCluster;
  readonly logged: string[] = [];
  /** Messages sent to a brick that does not know their type. */
  readonly misunderstood: string[] = [];
  readonly #builds = new Map<BrickNumber, FeatureLevels>();
  readonly #held = new Map<number, Buffer>();
  readonly #prng = new Prng(5);
  #writes = 0;
  #working = true;
  forgets = 0;

  constructor(seed: number) {
    this.cluster = new SimCluster({
      seed,
      bricks: 3,
      shardCount: 2,
      volumeBytes: 128 * MiB,
      copies: 2,
      gcEveryMs: 500,
      levelsOf: (brick) => this.buildOf(brick),
      // Defragment constantly: its notice to gateways is a message that only the new build knows.
      defragOptions: { chunksMin: 2, wasteSectorsMin: 8, idleMs: 0, walkEveryMs: 200 },
    });
    const { world } = this.cluster;
    world.onLog = (brick, line) => this.logged.push(`brick ${brick}: ${line}`);
    world.network.filter = (_from, to, { type, reply }) => {
      const level = nextBuild.messages.get(type);
      if (reply || level === undefined) return true;
      this.forgets += 1;
      if (level > this.buildOf(to).newest) this.misunderstood.push(`${type}`);
      return true;
    };
  }

  buildOf(brick: BrickNumber): FeatureLevels {
    return this.#builds.get(brick) ?? previousBuild;
  }

  get level(): number {
    return this.cluster.anyNode()!.control.state().level;
  }

  get writes(): number {
    return this.#writes;
  }

  /** Starts writing through any running brick, until `check` stops it and reads the data back. */
  begin(): void {
    this.#next();
  }

  #next(): void {
    const { world, nodes } = this.cluster;
    world.after(20, () => {
      if (!this.#working) return;
      const [brick] = [...nodes.keys()];
      const volume = brick === undefined ? undefined : this.cluster.volumeAt(brick);
      if (volume === undefined) return this.#next();
      const piece = Math.floor(this.#prng.unit() * ((grains * grainBytes) / pieceBytes));
      const data = this.#prng.fill(Buffer.alloc(pieceBytes));
      let over = false;
      const again = (isAcknowledged: boolean) => {
        if (over) return;
        over = true;
        // The outcome is unknown if the brick stopped meanwhile.
        if (isAcknowledged) this.#held.set(piece, data);
        else this.#held.delete(piece);
        if (isAcknowledged) this.#writes += 1;
        this.#next();
      };
      volume.write(piece * pieceBytes, [data]).then(({ ok }) => again(ok));
      // The initiator loses its connection and continues at another portal.
      const node = nodes.get(brick!);
      const watchPortal = () => {
        if (over) return;
        if (nodes.get(brick!) !== node) again(false);
        else world.after(500, watchPortal);
      };
      watchPortal();
    });
  }

  /** Stops the brick and starts it with that build, as an operator does. */
  async restart(brick: BrickNumber, build: FeatureLevels): Promise<void> {
    this.cluster.crash(brick);
    this.#builds.set(brick, build);
    await this.cluster.world.runFor(1000);
    this.cluster.start(brick);
    await this.cluster.settled();
    await this.cluster.world.runFor(5000);
  }

  /** Does what `endisk upgrade --finish` does. */
  finish() {
    const reply = apiAt(this.cluster.anyNode()!)("POST /v1/upgrade/finish");
    return this.cluster.world.complete(reply, answerMsMax);
  }

  setBuild(brick: BrickNumber, build: FeatureLevels): void {
    this.#builds.set(brick, build);
  }

  /** Stops the writes and checks that all acknowledged data can be read back. */
  async check(): Promise<void> {
    this.#working = false;
    const { world } = this.cluster;
    await world.runFor(35_000);
    const [through] = [...this.cluster.nodes.keys()];
    for (const [piece, data] of this.#held) {
      const read = this.cluster.volumeAt(through!)!.read(piece * pieceBytes, pieceBytes);
      const result = await world.complete(read, answerMsMax);
      assert.ok(result.ok && Buffer.concat(result.buffers).equals(data), `piece ${piece}`);
    }
  }
}

test("a rolling upgrade under load enables new features once all bricks have them", async () => {
  const scene = new UpgradeScene(1);
  await scene.cluster.create();
  scene.begin();
  await scene.cluster.world.runFor(5000);
  for (const brick of [3, 2, 1]) {
    assert.equal(scene.level, previousBuild.newest, `before brick ${brick} is upgraded`);
    assert.equal(scene.forgets, 0, "a brick was told what is of a later level");
    const before = scene.writes;
    await scene.restart(brick, nextBuild);
    assert.ok(scene.writes > before, "initiators were served all along");
    if (brick !== 1)
      assert.match(JSON.stringify(await scene.finish()), /level 2 needs bricks? 1\b/);
  }
  assert.equal(scene.level, previousBuild.newest, "the way back is open until the operator's word");
  assert.deepEqual(await scene.finish(), { ok: true, value: { level: 2, levelBefore: 1 } });
  await scene.cluster.world.runUntil(() => scene.level === nextBuild.newest, 60_000);
  const compacted = () =>
    [...scene.cluster.nodes.values()].reduce((sum, node) => sum + node.defrag.counters.grains, 0);
  const before = compacted();
  await scene.cluster.world.runUntil(() => compacted() > before && scene.forgets > 0, 120_000);
  assert.deepEqual(scene.misunderstood, []);
  await scene.check();
});

test("a brick with a build older than the cluster's level stops and says what to do", async () => {
  const scene = new UpgradeScene(2);
  for (const brick of [1, 2, 3]) scene.setBuild(brick, nextBuild);
  await scene.cluster.create();
  scene.begin();
  const { world } = scene.cluster;
  await world.runUntil(() => scene.level === nextBuild.newest, 60_000);
  const stops: string[] = [];
  scene.cluster.world.isBug = ({ brick, reason, cause }) => {
    if (cause !== "power") stops.push(`brick ${brick}: ${String(reason)}`);
    return false;
  };
  scene.cluster.onStartFailure = () => {};
  scene.cluster.crash(3);
  scene.setBuild(3, previousBuild);
  scene.cluster.start(3);
  await world.runUntil(() => stops.length > 0, 60_000);
  assert.match(
    stops[0]!,
    /^brick 3: Error: this brick cannot go on: it knows feature levels up to 1, and the cluster is at level 2, .* run a newer build on it$/,
  );
  const before = scene.writes;
  await world.runFor(10_000);
  assert.ok(scene.writes > before, "the others go on");
  scene.setBuild(3, nextBuild);
  scene.cluster.start(3);
  await scene.cluster.settled();
  await scene.check();
});
