import { codedBytesMin } from "../../../brick/chunk/fragment.ts";
import { handoffBranch, ownBranch } from "../../../brick/cluster/branch-numbers.ts";
import { Branches } from "../../../brick/cluster/branches.ts";
import type { ClusterState, VolumeRecord } from "../../../brick/cluster/cluster-state.ts";
import { isAnyBrickTight } from "../../../brick/cluster/space/brick-space.ts";
import { widthOf } from "../../../brick/cluster/volume-codes.ts";
import { copyBytesOf } from "../../../brick/map/table/stored-parts.ts";
import { Prng } from "../../../brick/platform/prng.ts";
import type { BrickNumber } from "../../../brick/sizes.ts";
import { raiseCause } from "../../../brick/upkeep/repair/raise-plan.ts";
import type { Command } from "../../../control/state/commands.ts";
import { BrickStopped } from "../platform/sim-clock.ts";
import { volumeName } from "../sim-cluster.ts";
import { isCodingDone, misplacedFragment, readExtents } from "./code-watch.ts";
import { lackOfCopies } from "./copies.ts";
import type { DialGroup } from "./fault-dials.ts";
import { patiently, rest, type Scene } from "./scene.ts";

/** Share of runs with erasure codes, and the share of those that also change the copies. */
const codedShare = 0.6;
const copiesShare = 0.3;
/** The share of changes that leave compression on, in the runs that have it. */
const compressShare = 0.7;
const changesPerRun = 8;
const checkEveryMs = 500;
/** All data must have their form within this time after the last fault. */
const doneMsMax = 900_000;
/** Garbage collection gets this long to make space, before full bricks excuse the coding. */
export const fullAfterMs = 60_000;

/** Whether data may rightly keep their form, because the bricks lack the space for another. */
function isTooFull(state: ClusterState): boolean {
  const bricks = Object.values(state.bricks);
  const open = bricks.filter(({ full }) => !full).length;
  const isTooWide = (volume: VolumeRecord) => widthOf(volume) > open;
  const isBlocked = open < bricks.length && Object.values(state.volumes).some(isTooWide);
  return isBlocked || isAnyBrickTight(state);
}

/** After which time data are cold in this run. Null if the run has no erasure codes. */
export function coldAfterMsOf(run: { seed: number; dials: readonly DialGroup[] }): number | null {
  const prng = new Prng(run.seed + 0.3125 * 2 ** 32);
  const isCoded = run.dials.includes("codes") && prng.chance(codedShare);
  return isCoded ? prng.pick([100, 1000, 5000]) : null;
}

export interface CodeChangeCounts {
  codesChanged: number;
  copiesChanged: number;
  /** The most coded and compressed extents that the map has had at once. */
  codedMost: number;
  compressedMost: number;
}

/**
 * An operator sets, changes and removes the codes and compression of all volumes, at any time.
 * Twice a second, each fragment must be on a brick of its own. At the end the operator has all data
 * coded at once, and the bricks must not report that as done before it is.
 */
export class CodeChanges {
  readonly counts: CodeChangeCounts = {
    codesChanged: 0,
    copiesChanged: 0,
    codedMost: 0,
    compressedMost: 0,
  };
  readonly #scene: Scene;
  readonly #isHarmed: (brick: BrickNumber) => boolean;
  readonly #prng: Prng;
  readonly #changesCopies: boolean;

  constructor(scene: Scene, isHarmed: (brick: BrickNumber) => boolean) {
    this.#scene = scene;
    this.#isHarmed = isHarmed;
    this.#prng = new Prng(scene.cluster.options.seed + 0.0625 * 2 ** 32);
    this.#changesCopies = this.#prng.chance(copiesShare);
  }

  /** The promise settles once the faults have ended. */
  run(runMs: number): Promise<void>[] {
    this.#watch();
    const change = async () => {
      while (this.#scene.working()) {
        const volumes = this.#scene.cluster.anyNode()?.control.state().volumes ?? {};
        const isFirst = this.counts.codesChanged === 0;
        for (const name of Object.keys(volumes)) {
          if (this.#scene.working() && (isFirst || this.#prng.chance(0.5)))
            await this.#change(name);
        }
        await rest(this.#scene, (2 * runMs * this.#prng.unit()) / changesPerRun);
      }
    };
    return [change()];
  }

  /** Call once the cluster is healthy. */
  async finish(): Promise<void> {
    const { cluster } = this.#scene;
    const state = () => cluster.anyNode()!.control.state();
    const volumes = Object.values(state().volumes);
    const lastOps = new Map(
      [...readExtents(cluster)].map(({ replica }) => [replica.shard, replica.metadata.commitOp]),
    );
    const { copies } = cluster.options;
    for (const { name } of volumes) {
      await cluster.submit({ type: "protectVolume", name, now: true });
      // Bricks may have been lost since the copies were raised.
      if (state().volumes[name]!.copies <= cluster.bricks.length) continue;
      await cluster.submit({ type: "protectVolume", name, copies, dataFragments: 1 });
    }
    for (let leftMs = doneMsMax; !isCodingDone(cluster); leftMs -= checkEveryMs) {
      if (leftMs < doneMsMax - fullAfterMs && isTooFull(state())) return;
      if (leftMs <= 0) return this.#scene.violation("coding does not end");
      await cluster.world.runFor(checkEveryMs);
    }
    const live = volumes.flatMap(({ branch, origins }) => [{ branch }, ...origins]);
    const branches = new Branches();
    for (const { replica, branch, grain, value, extent } of readExtents(cluster)) {
      // A grain that awaits its handoff is a write in flight, until a gateway serves the volume.
      if (branch === handoffBranch(ownBranch(branch))) continue;
      const isAsked = live.some((point) => point.branch === ownBranch(branch));
      if (!isAsked || value.op > (lastOps.get(replica.shard) ?? 0)) continue;
      const isLarge = copyBytesOf(extent) >= codedBytesMin;
      const wanted = isLarge ? branches.coldFormOf(state(), branch)?.dataFragments : undefined;
      if (extent.dataFragments === wanted) continue;
      const has = `grain ${grain} of branch ${branch} has k ${extent.dataFragments}`;
      this.#scene.violation(`coding is said to be done, but ${has}, not ${wanted}`);
    }
  }

  /**
   * Whether all that the data lack are further copies, for which the bricks are too full, and
   * status says so. Such a raise rightly waits (docs/internals/space.md).
   */
  async isRaiseBlocked(): Promise<boolean> {
    const { cluster } = this.#scene;
    const { number, control } = cluster.anyNode()!;
    if (raiseCause(control.state()) === "" || !isTooFull(control.state())) return false;
    if (lackOfCopies(cluster, 0, "copiesMade") !== null) return false;
    const status = await cluster.at(number).api("GET /v1/status");
    return status.health.problems
      .flatMap((problem) => [problem, ...problem.effects])
      .some(({ code }) => code === "code_blocked" || code === "copies_blocked");
  }

  /** Asks for any code. The cluster refuses those that it cannot carry. */
  async #change(name: string): Promise<void> {
    const prng = this.#prng;
    const { options, bricks } = this.#scene.cluster;
    const mayRaise =
      this.#changesCopies && name === volumeName && bricks.length > options.copies + 1;
    const copies = options.copies + (mayRaise ? prng.between(0, 1) : 0);
    const now = prng.chance(0.3);
    if (mayRaise) this.counts.copiesChanged += 1;
    if (name === volumeName) await this.#ask({ type: "pinVolume", name, brick: null });
    for (const dataFragments of [prng.pick([1, 2, 2, 4, 4] as const), 2] as const) {
      if (!(await this.#ask({ type: "protectVolume", name, copies, dataFragments, now }))) continue;
      this.counts.codesChanged += 1;
      break;
    }
    if (options.seed % 2 === 0) {
      await this.#ask({ type: "protectVolume", name, compress: prng.chance(compressShare) });
    }
    // This is refused unless the code is off.
    if (name === volumeName) await this.#ask({ type: "pinVolume", name, brick: prng.pick(bricks) });
  }

  async #ask(command: Command): Promise<boolean> {
    const node = this.#scene.cluster.anyNode();
    const asked = node && patiently(this.#scene, node.number, node.control.submit(command));
    return (await asked)?.ok === true;
  }

  #watch(): void {
    const { cluster } = this.#scene;
    cluster.world.after(checkEveryMs, () => this.#watch());
    try {
      const wrong = misplacedFragment(cluster, this.#isHarmed);
      if (wrong !== null) this.#scene.violation(wrong);
      const extents = [...readExtents(cluster)].map(({ extent }) => extent);
      const coded = extents.filter((extent) => extent.dataFragments);
      const compressed = extents.filter((extent) => extent.compressedSectors);
      this.counts.compressedMost = Math.max(this.counts.compressedMost, compressed.length);
      this.counts.codedMost = Math.max(this.counts.codedMost, coded.length);
    } catch (error) {
      // A brick's index failed during the look-up.
      if (!(error instanceof BrickStopped)) throw error;
    }
  }
}
