import { hasChunk } from "../../../brick/map/table/grain.ts";
import type { Prng } from "../../../brick/platform/prng.ts";
import type { BrickNode } from "../../../control/node/brick-node.ts";
import type { Command } from "../../../control/state/commands.ts";
import type { SimCluster } from "../sim-cluster.ts";
import { PaletteClient } from "./palette.ts";
import { leadsNow, ReleaseWatch } from "./release-watch.ts";

const cellCount = 24;
const operationPauseMsMax = 60;
/** How often the invariants are checked. */
const checkEveryMs = 500;
const readLimitMs = 120_000;
const keptMs = 3_600_000;
/** Deleted data must be collected within this time, regardless of earlier faults. */
const leakLimitMs = 600_000;

export interface GcReport {
  readonly epoch: number;
  readonly releasedChunks: number;
  readonly sweptChunks: number;
  readonly cleanerCopiedBytes: number;
  readonly recycledSegments: number;
  /** The number of writes by the client that repeats a few contents to reuse existing chunks. */
  readonly paletteWrites: number;
}

/**
 * Checks garbage collection. A client keeps turning chunks into garbage and reusing them. Mapped
 * chunks must keep their copies throughout, and deleted data must be freed at the end.
 */
export class GcWatch {
  readonly #cluster: SimCluster;
  readonly #prng: Prng;
  readonly #violated: (what: string) => void;
  /** Whether an injected fault has destroyed data on the brick's disk. */
  readonly #isHarmed: (brick: number) => boolean;
  readonly #releases: ReleaseWatch;
  readonly #palette: PaletteClient;
  /** The last seen chunk store counters of each brick, kept per start because they reset. */
  readonly #counters = new Map<string, BrickNode["store"]["counters"]>();
  #working = true;
  #isWriting = true;

  constructor(
    cluster: SimCluster,
    prng: Prng,
    violated: (what: string) => void,
    isHarmed: (brick: number) => boolean,
  ) {
    this.#isHarmed = isHarmed;
    this.#cluster = cluster;
    this.#prng = prng;
    this.#violated = violated;
    this.#releases = new ReleaseWatch(cluster, violated, isHarmed);
    this.#palette = new PaletteClient(prng.fork(), cellCount);
  }

  begin(): void {
    for (let at = 0; at < 3; at += 1) this.#operateLater();
    this.#checkLater();
  }

  /** Stops the client, so that coding can end and space can be counted. The checks go on. */
  stopWriting(): void {
    this.#isWriting = false;
  }

  /** Runs the final checks. Call it once faults have stopped and the cluster has settled. */
  async end(): Promise<void> {
    this.stopWriting();
    this.#working = false;
    const { world } = this.#cluster;
    const found = this.#checkHolders();
    if (found !== null) this.#violated(found);
    const volume = () => this.#cluster.volumeAt([...this.#cluster.nodes.keys()][0]!)!;
    for (const read of this.#palette.reads(volume)) {
      const wrong = await world.complete(read(), readLimitMs);
      if (wrong !== null) this.#violated(wrong);
    }
    await this.#deleteAll();
  }

  report(): GcReport {
    this.#count();
    const all = [...this.#counters.values()];
    const sum = (name: "sweptChunks" | "cleanerCopiedBytes" | "recycledSegments") =>
      all.reduce((total, counters) => total + counters[name], 0);
    return {
      epoch: this.#cluster.anyNode()?.control.state().gcEpoch ?? 0,
      releasedChunks: this.#releases.counts.released,
      sweptChunks: sum("sweptChunks"),
      cleanerCopiedBytes: sum("cleanerCopiedBytes"),
      recycledSegments: sum("recycledSegments"),
      paletteWrites: this.#palette.counts.writes,
    };
  }

  #operateLater(): void {
    const { world, nodes } = this.#cluster;
    world.after(this.#prng.unit() * operationPauseMsMax, () => {
      if (!this.#isWriting) return;
      this.#operateLater();
      const running = [...nodes.keys()];
      if (running.length === 0) return;
      const brick = this.#prng.chance(0.8) ? running[0]! : this.#prng.pick(running);
      const volume = this.#cluster.volumeAt(brick);
      if (volume === undefined) return;
      this.#palette.operate(volume).then((wrong) => {
        if (wrong !== null) this.#violated(wrong);
      });
    });
  }

  #checkLater(): void {
    this.#cluster.world.after(checkEveryMs, () => {
      if (!this.#working) return;
      this.#count();
      this.#releases.checkOwners();
      const found = this.#checkHolders();
      if (found !== null) this.#violated(found);
      this.#checkLater();
    });
  }

  #count(): void {
    for (const { number, store } of this.#cluster.nodes.values()) {
      this.#counters.set(`${number}/${store.superblock.boot}`, store.counters);
    }
  }

  /** Checks that every mapped chunk is on at least as many bricks as it was stored on. */
  #checkHolders(): string | null {
    const { nodes, options } = this.#cluster;
    const { copies } = options;
    for (const node of nodes.values()) {
      const state = node.control.state();
      for (const replica of node.map.replicas()) {
        if (!leadsNow(replica)) continue;
        const { shard, metadata } = replica;
        const { entries } = node.map.table.scan("base", shard, metadata.incarnation, null, 100_000);
        for (const { branch, grain, value } of entries) {
          for (const extent of value.extents) {
            // code-watch.ts checks fragments.
            if (!hasChunk(extent) || extent.dataFragments !== undefined) continue;
            const needed = Math.min(copies, extent.holders.length);
            // Count each stopped brick as having a copy, since its store cannot be checked.
            let held = this.#cluster.bricks.length - nodes.size;
            // Copies on lost bricks count until repair has replaced them.
            held += extent.holders.filter((brick) => this.#cluster.gone.has(brick)).length;
            for (const { store, number } of nodes.values()) {
              const isExcused = this.#isHarmed(number) && extent.holders.includes(number);
              if (store.chunks.has(extent.key) || isExcused) held += 1;
            }
            if (held >= needed) continue;
            const key = extent.key.toString("hex", 0, 6);
            const where = `branch ${branch} grain ${grain} at shard ${shard}`;
            const gc = `${state.gcEpoch} ${JSON.stringify(state.gc)}`;
            return `${where}: ${held} copies of ${key}, of ${extent.holders}; epoch ${gc}`;
          }
        }
      }
    }
    return null;
  }

  /** Picks a random volume, deleted volume or snapshot, and returns the command to remove it. */
  #nextToDelete(): Command | null {
    const { volumes, deleted, snapshots } = this.#cluster.anyNode()!.control.state();
    const all: Command[] = [
      ...Object.values(volumes).map(({ uuid }): Command => {
        return { type: "deleteVolume", uuid, keepMs: keptMs, sessions: [] };
      }),
      ...Object.keys(deleted).map((uuid): Command => {
        return { type: "destroyVolume", uuid, why: "asked" };
      }),
      ...Object.values(snapshots).map(({ id }): Command => {
        return { type: "deleteSnapshots", ids: [id], why: "asked" };
      }),
    ];
    return all.length === 0 ? null : this.#prng.pick(all);
  }

  /** Deletes everything and checks that at most 1 % of the space remains in use. */
  async #deleteAll(): Promise<void> {
    const { world, nodes } = this.#cluster;
    for (let next = this.#nextToDelete(); next !== null; next = this.#nextToDelete()) {
      await this.#cluster.submit(next);
    }
    const isBack = () =>
      [...nodes.values()].every(({ store }) => {
        const { chunkCount, capacityBytes } = store.space();
        return chunkCount === 0 && store.gauge.logBytes() <= capacityBytes / 100;
      });
    try {
      await world.runUntil(isBack, leakLimitMs);
    } catch {
      const left = [...nodes.values()].map(({ number, store, gc }) => {
        return { number, swept: gc.sweptEpoch, ...store.space() };
      });
      const { gc, gcEpoch } = this.#cluster.anyNode()!.control.state();
      const state = `${gcEpoch} ${JSON.stringify(gc)}`;
      this.#violated(`space does not come back: ${JSON.stringify(left)}; epoch ${state}`);
    }
  }
}
