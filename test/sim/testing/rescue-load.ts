import assert from "node:assert/strict";
import { Prng } from "../../../brick/platform/prng.ts";
import { grainsToRunEnd } from "../../../brick/rescue/stopped-volume.ts";
import { type BrickNumber, sectorBytes, sectorsPerGrain } from "../../../brick/sizes.ts";
import type { Freshness, StoppedBricks } from "../../../tools/endisk/rescue/stopped-bricks.ts";
import { sized } from "../../tiers/run-size.ts";
import { Client } from "../engine/client.ts";
import { Histories } from "../engine/histories.ts";
import { pause } from "../engine/scene.ts";
import type { SimCluster } from "../sim-cluster.ts";
import { openStopped } from "./stopped-files.ts";

const workingSetSectors = 24 * sectorsPerGrain;
const clientCount = 3;
/** A host's pause between two commands. */
const pauseMs = sized({ gate: 15, release: 0 });
const repairMs = 3_000;

/** Hosts that keep writing. What a rescue finds is held to their history. */
export class RescueLoad {
  readonly #cluster: SimCluster;
  readonly histories = new Histories();
  #writes = 0;
  #isWorking = true;

  constructor(cluster: SimCluster) {
    this.#cluster = cluster;
    const prng = new Prng(cluster.options.seed + 31);
    for (let left = clientCount; left > 0; left -= 1) void this.#work(prng.fork());
  }

  async #work(prng: Prng): Promise<void> {
    const onViolation = (what: string) => assert.fail(what);
    const onAcknowledged = () => {
      this.#writes += 1;
    };
    const options = { sectors: workingSetSectors, pauseMsMax: pauseMs, onAcknowledged };
    const client = new Client(prng, this.histories, { ...options, onViolation });
    while (this.#isWorking) {
      const volume = this.#cluster.volumeAt(prng.pick([...this.#cluster.nodes.keys()]));
      const end = new Promise((resolve) => this.#cluster.world.after(3_000, () => resolve(null)));
      if (volume !== undefined) await Promise.race([client.operate(volume), end]);
      else await end;
      if (pauseMs > 0) await pause({ cluster: this.#cluster }, pauseMs);
    }
  }

  /** Waits until `count` more writes are acknowledged. */
  async written(count: number): Promise<void> {
    const wanted = this.#writes + count;
    await this.#cluster.until(() => this.#writes >= wanted, 60_000);
  }

  /** Stops the workload, and gives the bricks time to make the copies that one of them missed. */
  async repair(): Promise<void> {
    this.#isWorking = false;
    await this.#cluster.run(repairMs);
  }

  /** The whole cluster loses power, for good. */
  end(): void {
    this.#isWorking = false;
    this.#cluster.world.crashAll();
  }

  /** When the sector's last write completed. Null if it began before `tick` or was unmapped. */
  writtenSince(tick: number, sector: number): number | null {
    if (this.histories.mayBeUnmapped(sector)) return null;
    const last = this.histories.lastWrite(sector);
    return last !== undefined && last.tag !== 0 && last.start > tick ? last.end : null;
  }

  /**
   * Reads the volume from these bricks' disks alone. `knownAt` gives, for each sector, the time up
   * to which its writes must be present, or null if the sector may be missing.
   */
  async rescue(
    bricks: readonly BrickNumber[],
    knownAt: (sector: number) => number | null = () => Number.POSITIVE_INFINITY,
    lost: string | null = null,
  ): Promise<Freshness["code"]> {
    const opened = await openStopped(this.#cluster, bricks, lost);
    const missing = await this.#read(opened, (sector) => knownAt(sector) ?? 0);
    for (const sector of missing) {
      assert.equal(knownAt(sector), null, `sector ${sector} is missing`);
    }
    return opened.freshnessOf(opened.volume(opened.volumes[0]!)).code;
  }

  /**
   * Reads whatever these bricks have. No sector may be older than its last acknowledged write,
   * unless the rescue reports the volume as incomplete.
   */
  async checkFreshness(bricks: readonly BrickNumber[], lost: string | null = null) {
    const opened = await openStopped(this.#cluster, bricks, lost);
    const { code } = opened.freshnessOf(opened.volume(opened.volumes[0]!));
    const missing = await this.#read(opened, () =>
      code === "incomplete" ? 0 : Number.POSITIVE_INFINITY,
    );
    return { code, missing };
  }

  /** Checks each rescued sector against its history, and returns the missing sectors. */
  async #read(opened: StoppedBricks, knownAt: (sector: number) => number): Promise<Set<number>> {
    const now = this.histories.tick();
    // Take the volume by position: its name is unknown if the cluster state is lost.
    const volume = opened.volume(opened.volumes[0]!);
    const bytes = Buffer.alloc(workingSetSectors * sectorBytes);
    const missing = new Set<number>();
    const grains = workingSetSectors / sectorsPerGrain;
    for (const grain of volume.lookup(0, grainsToRunEnd(0, grains))) {
      for (const { firstSector, sectorCount, content } of await volume.read(grain)) {
        const first = grain.grain * sectorsPerGrain + firstSector;
        if (typeof content !== "string") content.copy(bytes, first * sectorBytes);
        else for (let at = 0; at < sectorCount; at += 1) missing.add(first + at);
      }
    }
    for (let sector = 0; sector < workingSetSectors; sector += 1) {
      if (missing.has(sector)) continue;
      const found = bytes.subarray(sector * sectorBytes, (sector + 1) * sectorBytes);
      const start = Math.min(knownAt(sector), now);
      // Leave the read's end time open: an unacknowledged write may be on only some disks.
      const mixed = this.histories.readBetween(start, Number.POSITIVE_INFINITY, sector, found);
      assert.equal(mixed, null);
    }
    return missing;
  }

  check(): void {
    const found = this.histories.check();
    if (found === null) return;
    const { sector, anomaly } = found;
    assert.fail(`${JSON.stringify(anomaly)}\n${this.histories.describe(sector)}`);
  }
}

/** Waits for a joining replica, which has new writes but no older data. Returns its brick. */
export async function untilJoined(cluster: SimCluster): Promise<BrickNumber> {
  await cluster.until(() => cluster.shard().candidates.length > 0);
  const [joined] = cluster.shard().candidates;
  // Let the new view reach every brick.
  await cluster.run(20);
  return joined!;
}
