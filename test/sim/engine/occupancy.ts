import type { ClusterState } from "../../../brick/cluster/cluster-state.ts";
import { writableBytesOn } from "../../../brick/cluster/placement/fill-weights.ts";
import { leavingForSpace } from "../../../brick/cluster/placement/full-bricks.ts";
import { isLasting } from "../../../brick/cluster/placement/placement.ts";
import { isAnyBrickTight, isOutOfSpace } from "../../../brick/cluster/space/brick-space.ts";
import { isComplete } from "../../../brick/map/replica/replica.ts";
import { hasChunk } from "../../../brick/map/table/grain.ts";
import { Prng } from "../../../brick/platform/prng.ts";
import { type BrickNumber, MiB, sectorBytes } from "../../../brick/sizes.ts";
import { backlogOf } from "../../../brick/upkeep/copies/copy-report.ts";
import { BrickStopped } from "../platform/sim-clock.ts";
import { Ballast, blockBytes } from "./ballast.ts";
import type { DialGroup } from "./fault-dials.ts";
import { keepDoing, pause, rest, type Scene } from "./scene.ts";

/**
 * Real clusters are full and aged. So in many runs a ballast volume fills the bricks to 70 to 80 %
 * and is overwritten continuously. In every run, no write may be refused for lack of space while
 * readable data takes less than 80 % (docs/internals/space.md).
 */

/** Share of runs that use nearly full bricks. Drawn separately, so old seeds keep their meaning. */
const fullRunShare = 0.4;
/** A brick size that is quick to fill. Such a brick keeps 13 % of its space in reserve. */
export const fullBrickBytes = 96 * MiB;
const refusalShareMin = 0.8;
const checkEveryMs = 500;
/** Writes may be refused this long after space is freed, due to stale state or late replies. */
const refusalLateMs = 30_000;
/** The operator trims a cluster that has been above 80 % for this long. */
const trimAfterMs = 15_000;
/** The operator trims down to this for a rebuild or a drain, and waits this long for their end. */
const trimmedShareMin = 0.3;
const movesMsMax = 300_000;
const ballastName = "ballast";
const ballastBytes = 1024 * MiB;
const hostCount = 4;
const hostPauseMsMax = 200;
const overwriteBlocksMax = 12;
const trimBlocks = 1000;
const limitMs = 3_600_000;

export function isFullRun(seed: number, dials: readonly DialGroup[]): boolean {
  return dials.includes("space") && new Prng(seed + 0.6875 * 2 ** 32).chance(fullRunShare);
}

export interface OccupancyCounts {
  /** 1 if this run used nearly full bricks, otherwise 0. */
  full: number;
  overfilled: number;
  trimmed: number;
}

export class Occupancy {
  readonly counts: OccupancyCounts = { full: 0, overfilled: 0, trimmed: 0 };
  readonly #scene: Scene;
  /** How many commands of the other initiators were refused for space. */
  readonly #refusals: () => number;
  readonly #ballast: Ballast;
  readonly #prng: Prng;
  /** The number of blocks written so far, from the start of the filler volume. */
  #filledCount = 0;
  #usualShare = 0;
  /** The bytes of data that each shard's map references, as last measured. */
  readonly #namedBytes = new Map<number, number>();
  #mayRefuseUntilMs = 0;
  #refusalsSeen = 0;

  constructor(scene: Scene, refusals: () => number) {
    this.#scene = scene;
    this.#refusals = refusals;
    this.#ballast = new Ballast(scene.cluster, ballastName, ballastBytes);
    this.#prng = new Prng(scene.cluster.options.seed + 0.5625 * 2 ** 32);
  }

  /** If this run uses full bricks, fills them and overwrites some data before faults begin. */
  async prepare(): Promise<void> {
    const { cluster } = this.#scene;
    this.#watch();
    if (cluster.options.capacityBytes !== fullBrickBytes) return;
    this.counts.full = 1;
    await cluster.addVolume(ballastName, "ba".repeat(16), cluster.options.encrypt);
    const size = { name: ballastName, sizeBytes: ballastBytes, shrink: false };
    await cluster.submit({ type: "resizeVolume", ...size });
    await cluster.world.runFor(1000);
    // Fill 68 to 75 % of the capacity. The other initiators' data adds to that.
    this.#usualShare = 0.68 + 0.07 * this.#prng.unit();
    await cluster.world.complete(this.#fillTo(this.#usualShare), limitMs);
    const age = async () => {
      for (let left = this.#filledCount / 400; left > 0; left -= 1) await this.#overwrite();
    };
    await cluster.world.complete(Promise.all(Array.from({ length: hostCount }, age)), limitMs);
  }

  /** The returned promises settle once the faults have ended and the data fits. */
  run(runMs: number): Promise<void>[] {
    if (this.counts.full === 0) return [];
    const host = () =>
      keepDoing(this.#scene, this.#prng.fork(), hostPauseMsMax, () => this.#overwrite());
    return [...Array.from({ length: hostCount }, host), this.#operate(runMs)];
  }

  /** Checks that a healthy cluster can be filled completely, trimmed, and written again. */
  async check(): Promise<string | null> {
    if (this.counts.full === 0) return null;
    const steps = async () => {
      await this.#fillTo(1);
      this.#checkRefusals();
      await this.#trimTo(this.#usualShare - 0.05);
      const isFilled = await this.#fillTo(this.#usualShare);
      return isFilled ? this.#ballast.check() : "a trimmed cluster takes no new data";
    };
    return this.#scene.cluster.world.complete(steps(), limitMs);
  }

  /** Checks the data of the filler volume, and then frees all their space. */
  async makeSpace(): Promise<void> {
    const steps = async () => {
      const wrong = await this.#ballast.check();
      if (wrong !== null) this.#scene.violation(wrong);
      await this.#trimTo(0);
    };
    await this.#scene.cluster.world.complete(steps(), limitMs);
  }

  async #overwrite(): Promise<void> {
    const run = this.#ballast.chooseRun(this.#prng, this.#filledCount, overwriteBlocksMax);
    await this.#ballast.write(run);
  }

  /** Sometimes overfills the cluster. Trims when that, or the loss of a brick, leaves no space. */
  async #operate(runMs: number): Promise<void> {
    const scene = this.#scene;
    let overfillMs = this.#nowMs + 2 * runMs * this.#prng.unit();
    while (scene.working()) {
      await pause(scene, checkEveryMs);
      if (this.#nowMs >= overfillMs) {
        overfillMs = Number.POSITIVE_INFINITY;
        this.counts.overfilled += 1;
        await this.#fillTo(1, () => scene.working());
      }
      await this.#makeSpaceForCopies();
      if (this.#filledCount <= this.#blocksFor(refusalShareMin)) continue;
      await rest(scene, trimAfterMs);
      await this.#trimTo(this.#usualShare);
    }
    // Wait first: the loss or drain of a brick may still be reducing the capacity.
    await pause(scene, trimAfterMs);
    await this.#trimTo(this.#usualShare);
    const endMs = this.#nowMs + movesMsMax;
    while (this.#nowMs < endMs && (this.#isMoving() || this.#areCopiesBlocked())) {
      await this.#makeSpaceForCopies();
      await pause(scene, checkEveryMs);
    }
  }

  /** A rebuild or a drain leaves the last tenth to hosts. Status then asks to free some space. */
  async #makeSpaceForCopies(): Promise<void> {
    if (!this.#areCopiesBlocked()) return;
    await this.#trimTo(Math.max(trimmedShareMin, this.#filledCount / this.#blocksFor(1) - 0.1));
    await pause(this.#scene, trimAfterMs);
  }

  #areCopiesBlocked(): boolean {
    return [...this.#scene.cluster.nodes.values()].some(
      ({ repair, control }) =>
        isAnyBrickTight(control.state()) && backlogOf(repair, "repair").bytes("blocked") > 0,
    );
  }

  #isMoving(): boolean {
    const bricks = this.#scene.cluster.anyNode()?.control.state().bricks ?? {};
    return Object.values(bricks).some(({ moving }) => moving);
  }

  /** Fills this share of the capacity. Returns false if a write was refused for lack of space. */
  async #fillTo(share: number, goesOn = () => true): Promise<boolean> {
    const end = this.#blocksFor(share);
    while (this.#filledCount < end && goesOn()) {
      const run = { first: this.#filledCount, count: Math.min(256, end - this.#filledCount) };
      const outcome = await this.#ballast.write(run);
      if (outcome === "no_space") return false;
      if (outcome === "good") this.#filledCount += run.count;
      else await pause(this.#scene, checkEveryMs);
    }
    return true;
  }

  async #trimTo(share: number): Promise<void> {
    const end = this.#blocksFor(share);
    if (end < this.#filledCount) this.counts.trimmed += 1;
    while (this.#filledCount > end) {
      const count = Math.min(trimBlocks, this.#filledCount - end);
      this.#filledCount -= count;
      const run = { first: this.#filledCount, count };
      await this.#ballast.untilIdle(run);
      const outcome = await this.#ballast.insist(() => this.#ballast.unmap(run));
      if (outcome !== "good") this.#scene.violation(`a trim has ended with ${outcome}`);
    }
  }

  /** How many blocks of the filler volume take up `share` of the non-draining bricks' capacity. */
  #blocksFor(share: number): number {
    const { bricks, options } = this.#scene.cluster;
    const state = this.#scene.cluster.anyNode()?.control.state();
    const staying = bricks.filter((number) => state?.bricks[number]?.status !== "draining");
    const bytes =
      state === undefined
        ? (staying.length * fullBrickBytes) / options.copies
        : this.#capacityBytes(state, new Map(staying.map((number) => [number, fullBrickBytes])));
    return Math.floor((share * bytes) / blockBytes);
  }

  /** The data that fits on bricks of these sizes. A small machine may fill up before the others. */
  #capacityBytes(state: ClusterState, sizes: ReadonlyMap<BrickNumber, number>): number {
    return writableBytesOn(state, sizes, Math.min(this.#scene.cluster.options.copies, sizes.size));
  }

  #watch(): void {
    try {
      this.#checkRefusals();
    } catch (error) {
      // The count has read a damaged part of an index, which stops that brick, as any read would.
      if (!(error instanceof BrickStopped)) throw error;
    }
    this.#scene.cluster.world.after(checkEveryMs, () => this.#watch());
  }

  #checkRefusals(): void {
    const state = this.#scene.cluster.anyNode()?.control.state();
    if (state === undefined) return;
    const share = this.#readableShare(state);
    if (share >= refusalShareMin) this.#mayRefuseUntilMs = this.#nowMs + refusalLateMs;
    const refusals = this.#refusals() + (this.#ballast.outcomes.get("no_space") ?? 0);
    if (refusals > this.#refusalsSeen && this.#nowMs > this.#mayRefuseUntilMs) {
      const bricks = JSON.stringify(Object.values(state.bricks).map(spaceOf));
      this.#scene.violation(`no space at ${(100 * share).toFixed(1)} %: ${bricks}`);
    }
    this.#refusalsSeen = refusals;
  }

  /**
   * Live data as a share of the writable bricks' capacity, or 0 while no brick is full. A brick
   * whose file system is full is left out of the capacity.
   */
  #readableShare(state: ClusterState): number {
    const bricks = Object.values(state.bricks).filter(isLasting);
    if (!bricks.some(({ full }) => full)) return 0;
    if (bricks.some(isOutOfSpace) && leavingForSpace(state).size === 0) return 1;
    const { nodes } = this.#scene.cluster;
    const counted = new Set<number>();
    for (const replica of [...nodes.values()].flatMap(({ map }) => [...map.replicas()])) {
      const { shard, table, metadata, view } = replica;
      if (view === null || !isComplete(replica) || counted.has(shard)) continue;
      counted.add(shard);
      const { entries } = table.scan("base", shard, metadata.incarnation, null, 100_000);
      const extents = entries.flatMap(({ value }) => value.extents.filter(hasChunk));
      const sectors = extents.reduce((sum, { sectorCount }) => sum + sectorCount, 0);
      this.#namedBytes.set(shard, sectors * sectorBytes);
    }
    const namedBytes = [...this.#namedBytes.values()].reduce((sum, bytes) => sum + bytes, 0);
    const writable = bricks.filter((brick) => !isOutOfSpace(brick));
    const sizes = new Map(writable.map(({ number, capacityBytes }) => [number, capacityBytes]));
    return namedBytes / this.#capacityBytes(state, sizes);
  }

  get #nowMs(): number {
    return this.#scene.cluster.world.clock.nowMs;
  }
}

function spaceOf({ number, status, usedBytes, full, pressure }: ClusterState["bricks"][string]) {
  return { number, status, usedBytes, full, ...pressure };
}
