import { type DeviceClass, deviceClasses } from "../../../brick/cluster/brick-reports.ts";
import { classMovesIn } from "../../../brick/cluster/placement/class-moves.ts";
import { Prng } from "../../../brick/platform/prng.ts";
import { grainBytes, MiB } from "../../../brick/sizes.ts";
import { classNames } from "../../../control/state/values.ts";
import { Ballast, blockBytes } from "./ballast.ts";
import type { DialGroup } from "./fault-dials.ts";
import { isFullRun } from "./occupancy.ts";
import { keepDoing, patiently, rest, type Scene } from "./scene.ts";

/** Share of runs that mix device classes, and the share of those whose flash is small. */
const mixedShare = 0.5;
const smallFlashShare = 0.6;
const bricksMax = 64;
const bytesOf = { ssd: 64 * MiB, hdd: 512 * MiB };
const changesPerRun = 8;
const fillerName = "flash-filler";
/** The filler's large writes would take this share of the flash, if it kept no headroom. */
const filledShare = 0.6;
/** The longest write that travels inside its map entry. */
const smallBlocks = 7;
const blocksPerGrain = grainBytes / blockBytes;
const endedMsMax = 900_000;
const watchedMs = 45_000;

export interface MixedBricks {
  /** What each brick takes its disk for at its next start. */
  readonly deviceClasses: (DeviceClass | undefined)[];
  readonly capacitiesBytes?: readonly number[];
  readonly segmentBytes?: number;
}

/** The options of a run that mixes classes, also for bricks that join later. Otherwise null. */
export function mixedBricksOf(run: { seed: number; bricks: number; dials: readonly DialGroup[] }) {
  const prng = new Prng(run.seed + 0.71875 * 2 ** 32);
  if (!run.dials.includes("classes") || !prng.chance(mixedShare)) return null;
  const classes = Array.from({ length: bricksMax }, () => prng.pick(deviceClasses));
  const flashAt = prng.between(0, run.bricks - 1);
  [classes[flashAt], classes[(flashAt + 1) % run.bricks]] = deviceClasses;
  const isSmall = !isFullRun(run.seed, run.dials) && prng.chance(smallFlashShare);
  const sizes = { capacitiesBytes: classes.map((it) => bytesOf[it]), segmentBytes: MiB };
  return { deviceClasses: classes, ...(isSmall && sizes) } as MixedBricks;
}

/**
 * An operator sets, changes and drops the device class of any volume, and bricks guess theirs anew.
 * Where flash is small, a host fills it with large and small writes. At the end all moving must
 * stop, and a reboot must not start it again.
 */
export class ClassChanges {
  readonly counts = { classesChanged: 0, classesGuessed: 0, flashFilled: 0, classMovedKiB: 0 };
  readonly #scene: Scene;
  readonly #bricks: MixedBricks;
  readonly #prng: Prng;
  readonly #filler: Ballast;
  /** The filler is written up to this block. */
  #filledCount = 0;

  constructor(scene: Scene, bricks: MixedBricks) {
    const { cluster } = scene;
    this.#scene = scene;
    this.#bricks = bricks;
    this.#prng = new Prng(cluster.options.seed + 0.78125 * 2 ** 32);
    this.#filler = new Ballast(cluster, fillerName, cluster.options.volumeBytes, 200);
  }

  async prepare(): Promise<void> {
    const { cluster } = this.#scene;
    if (this.#bricks.capacitiesBytes === undefined) return;
    this.counts.flashFilled = 1;
    await cluster.addVolume(fillerName, "f1".repeat(16), cluster.options.encrypt);
    await cluster.submit({ type: "protectVolume", name: fillerName, deviceClass: "ssd" });
    await cluster.world.runFor(1000);
    const flash = cluster.bricks.filter((it) => this.#bricks.deviceClasses[it - 1] === "ssd");
    const share = filledShare * Math.max(1, flash.length / cluster.options.copies);
    const count = Math.floor((share * bytesOf.ssd) / grainBytes) * blocksPerGrain;
    const run = { first: 0, count: Math.min(count, this.#filler.blockCount / 2) };
    this.#filledCount = await cluster.world.complete(this.#filler.fill(run), endedMsMax);
  }

  /** The promises settle once the faults have ended. */
  run(runMs: number): Promise<void>[] {
    const operate = async () => {
      while (this.#scene.working()) {
        await this.#change();
        await rest(this.#scene, (2 * runMs * this.#prng.unit()) / changesPerRun);
      }
    };
    return [operate(), ...(this.counts.flashFilled > 0 ? [this.#fillFlash(runMs)] : [])];
  }

  /** Call once the cluster is healthy, and no host writes. Returns a violation, or null. */
  async check(): Promise<string | null> {
    const { cluster } = this.#scene;
    const moves = () => classMovesIn(cluster.state);
    const movedBytes = () => cluster.totals.bytes("reclassed") + cluster.totals.bytes("repaired");
    // A move of the last writes may yet begin, so the quiet must last.
    for (let leftMs = endedMsMax, quietMs = 0; quietMs < watchedMs; leftMs -= 1000) {
      if (leftMs <= 0) return `the class moves ${moves()} do not end`;
      const before = movedBytes();
      await cluster.run(1000);
      quietMs = moves().length === 0 && movedBytes() === before ? quietMs + 1000 : 0;
    }
    this.counts.classMovedKiB = Math.round(cluster.totals.bytes("reclassed") / 1024);
    const before = cluster.totals.bytes("reclassed");
    const brick = this.#guessAnew();
    await cluster.reboot(brick);
    await cluster.run(watchedMs);
    const bytes = cluster.totals.bytes("reclassed") - before;
    return bytes > 0 ? `the reboot of brick ${brick} has moved ${bytes} bytes` : null;
  }

  async #change(): Promise<void> {
    const node = this.#scene.cluster.anyNode();
    if (node === undefined) return;
    if (this.#prng.chance(0.15)) this.#guessAnew();
    for (const name of Object.keys(node.control.state().volumes)) {
      if (this.#prng.chance(0.5)) continue;
      const deviceClass = this.#prng.pick(classNames);
      const asked = node.control.submit({ type: "protectVolume", name, deviceClass });
      const result = await patiently(this.#scene, node.number, asked);
      if (result === null) return;
      if (result.ok) this.counts.classesChanged += 1;
    }
  }

  #guessAnew() {
    const brick = this.#prng.pick(this.#scene.cluster.bricks);
    this.#bricks.deviceClasses[brick - 1] = this.#prng.pick([...deviceClasses, undefined]);
    this.counts.classesGuessed += 1;
    return brick;
  }

  /** Each write makes a grain with one small chunk. A trim at the end lets rebuilds finish. */
  async #fillFlash(runMs: number): Promise<void> {
    const filler = this.#filler;
    const grainCount = (filler.blockCount - this.#filledCount) / blocksPerGrain;
    await keepDoing(this.#scene, this.#prng.fork(), runMs / grainCount, async () => {
      if (this.#filledCount === filler.blockCount) return;
      this.#filledCount += blocksPerGrain;
      await filler.write({ first: this.#filledCount - blocksPerGrain, count: smallBlocks });
    });
    const wrong = await filler.check();
    if (wrong !== null) this.#scene.violation(wrong);
    for (let first = 0; first < this.#filledCount / 2; first += 1024) {
      await filler.insist(() => filler.unmap({ first, count: 1024 }));
    }
  }
}
