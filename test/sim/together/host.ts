import type { Prng } from "../../../brick/platform/prng.ts";
import { KiB } from "../../../brick/sizes.ts";
import { type Ballast, type BlockRun, blockBytes, type Outcome } from "../engine/ballast.ts";
import { pause, type Scene } from "../engine/scene.ts";

const pauseMsMax = 1000;
/** Most writes go to the first bytes of a volume. So the others become cold, and are coded. */
const hotBlocks = (512 * KiB) / blockBytes;
const hotShare = 0.9;
const unmapShare = 0.03;
const copyShare = 0.25;
/** Writes that travel in map entries, that cover one grain, and that span several. */
const blockCounts = [1, 2, 2, 16, 16, 24, 32];
/** Scattered writes come so fast that compaction is under pressure while bricks fail. */
const scatterPauseMsMax = 40;
const scatterBlocksMax = 7;

/** A host that keeps overwriting one volume, with one command at a time. */
export class Host {
  readonly disk: Ballast;
  /** The simulated time of its last write that was answered with GOOD. */
  writtenMs = 0;
  /** The blocks that it has yet to overwrite in small pieces, all over the volume. */
  scatterCount = 0;
  readonly #scene: Pick<Scene, "cluster">;
  readonly #prng: Prng;
  /** The number of distinct blocks that it writes, or 0 if all differ. */
  readonly #patternCount: number;
  readonly #onFault: (outcome: Outcome) => void;
  #isWriting = false;
  #ended = Promise.resolve();

  constructor(
    scene: Pick<Scene, "cluster">,
    disk: Ballast,
    prng: Prng,
    patternCount: number,
    onFault: (outcome: Outcome) => void,
  ) {
    this.#scene = scene;
    this.disk = disk;
    this.#prng = prng;
    this.#patternCount = patternCount;
    this.#onFault = onFault;
  }

  start(): void {
    this.#isWriting = true;
    this.#ended = this.#keepWriting();
  }

  /** Runs the simulation until the command in flight has ended. */
  stop(): Promise<void> {
    this.#isWriting = false;
    return this.#scene.cluster.world.complete(this.#ended, 120_000);
  }

  async #keepWriting(): Promise<void> {
    while (this.#isWriting) {
      const isScattered = this.scatterCount > 0;
      const isUnmap = this.#prng.chance(unmapShare);
      const run = isScattered
        ? this.disk.chooseRun(this.#prng, this.disk.blockCount, scatterBlocksMax)
        : this.#drawRun();
      this.scatterCount -= run.count;
      const outcome = await (isUnmap ? this.disk.unmap(run) : this.#write(run));
      if (outcome !== "good") this.#onFault(outcome);
      else if (!isUnmap) this.writtenMs = this.#scene.cluster.world.clock.nowMs;
      await pause(this.#scene, this.#prng.unit() * (isScattered ? scatterPauseMsMax : pauseMsMax));
    }
  }

  #write(run: BlockRun): Promise<Outcome> {
    if (this.#patternCount === 0) return this.disk.write(run);
    const source = { ...run, first: this.#prng.between(0, hotBlocks - run.count) };
    if (this.#prng.chance(copyShare) && this.disk.hasPatterns(source))
      return this.disk.copy(source.first, run);
    return this.disk.write(run, this.#prng.between(1, this.#patternCount));
  }

  #drawRun(): BlockRun {
    const count = this.#prng.pick(blockCounts);
    const within = this.#prng.chance(hotShare) ? hotBlocks : this.disk.blockCount;
    return { first: count * this.#prng.between(0, Math.floor(within / count) - 1), count };
  }
}
