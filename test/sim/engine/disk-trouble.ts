import { recordKey } from "../../../brick/map/table/map-table-keys.ts";
import { DiskError } from "../../../brick/platform/platform.ts";
import type { Prng } from "../../../brick/platform/prng.ts";
import { type BrickNumber, sectorBytes } from "../../../brick/sizes.ts";
import { StoreOpenError } from "../../../brick/store/store-open.ts";
import { BrickStopped } from "../platform/sim-clock.ts";
import type { DiskDials, FileCall, SimDiskStore } from "../platform/sim-disk.ts";
import type { SimFile } from "../platform/sim-file.ts";
import type { SimKvStore } from "../platform/sim-kv.ts";
import type { FaultAtlas } from "./fault-atlas.ts";
import { type FaultDials, never } from "./fault-dials.ts";
import { pause, rest, type Scene, sitOutCalm } from "./scene.ts";

/** How often the state of a brick with an injected disk fault is polled. */
const pollEveryMs = 50;
const failureMsMax = 20_000;
/** A brick must stop within this time after a failed flush. */
const stopWithinMs = 1_000;
const slowMsMax = 15_000;
const unreadableSectorsMax = 16;
const strikesMax = 4;
const strayWritesMax = 3;
const strayMsMax = 10_000;
const placeBytes = 4096;
const indexFolder = "index";
const rottenStartsMax = 3;
const lostFileStartsMax = 5;
/** The share of index corruptions that target records which the brick reads when it starts. */
const rottenAtStartShare = 0.5;
/** The longest wait after a checkpoint for writes to make some index records outdated. */
const rottenAfterMsMax = 2_000;
/** How often the simulator checks that the cluster is healthy before it damages something. */
const orderMs = 1_000;
/** Attempts to find a written offset to damage, since most of a file may be zeros. */
const aimsMax = 64;

interface FailingFiles {
  readonly call: FileCall;
  readonly folder: string;
}

export interface DiskCounts {
  failures: number;
  slow: number;
  flips: number;
  unreadable: number;
  /** Writes that the disk confirmed and lost. */
  lostWrites: number;
  /** Writes that went to the wrong offset of their file. */
  misdirected: number;
  /** Damaged entries of the key-value index. */
  rotten: number;
  /** Files of slots that were deleted or cut short. */
  lostFiles: number;
}

/** Total number of times that stored data was damaged. */
export function damageCount(counts: DiskCounts): number {
  const { flips, unreadable, lostWrites, misdirected, rotten, lostFiles } = counts;
  return flips + unreadable + lostWrites + misdirected + rotten + lostFiles;
}

/** Disk faults: failing disks, which must stop the brick, slow disks, and damaged data. */
export class DiskTrouble {
  readonly counts: DiskCounts = {
    failures: 0,
    slow: 0,
    flips: 0,
    unreadable: 0,
    lostWrites: 0,
    misdirected: 0,
    rotten: 0,
    lostFiles: 0,
  };
  readonly #scene: Scene;
  readonly #dials: FaultDials;
  readonly #atlas: FaultAtlas;
  /** Bricks that may have wrong bytes, which only a read can find. */
  readonly #harmed = new Set<BrickNumber>();
  readonly #withLostFiles = new Set<BrickNumber>();
  readonly #giveUp: (prng: Prng, brick: BrickNumber) => Promise<void>;

  #inFlight = 0;

  constructor(
    scene: Scene,
    dials: FaultDials,
    atlas: FaultAtlas,
    giveUp: (prng: Prng, brick: BrickNumber) => Promise<void>,
  ) {
    this.#giveUp = giveUp;
    this.#scene = scene;
    this.#dials = dials;
    this.#atlas = atlas;
  }

  /** True while a disk is failing or slow. */
  get isInFlight(): boolean {
    return this.#inFlight > 0;
  }

  run(prng: Prng): Promise<void>[] {
    const { diskStopEveryMs, slowDiskEveryMs, damageEveryMs } = this.#dials;
    const repeat = (everyMs: number, act: (prng: Prng) => Promise<void>) =>
      this.#repeat(prng.fork(), everyMs, act);
    return [
      repeat(diskStopEveryMs, (its) => this.#noted(this.#fail(its))),
      repeat(slowDiskEveryMs, (its) => this.#noted(this.#slowDown(its))),
      repeat(damageEveryMs, (its) => this.#damage(its)),
    ];
  }

  async #repeat(prng: Prng, everyMs: number, act: (prng: Prng) => Promise<void>): Promise<void> {
    if (everyMs === never) return;
    while (this.#scene.working()) {
      await rest(this.#scene, everyMs * (0.2 + 1.6 * prng.unit()));
      await sitOutCalm(this.#scene);
      if (this.#scene.working()) await act(prng);
    }
  }

  async #noted(trouble: Promise<void>): Promise<void> {
    this.#inFlight += 1;
    await trouble;
    this.#inFlight -= 1;
  }

  /** Every write, flush or index batch fails, or the disk is full, until the brick stops. */
  async #fail(prng: Prng): Promise<void> {
    const { cluster } = this.#scene;
    const { bricks, starting, world } = cluster;
    const running = bricks.filter((brick) => starting.has(brick));
    if (running.length === 0 || bricks.length - running.length >= this.#dials.awayMax) return;
    const brick = prng.pick(running);
    const machine = world.machine(brick);
    const { disk, bootCount } = machine;
    const before = { ...disk.dials };
    const failing: (Partial<DiskDials> | FailingFiles)[] = [
      { call: "sync", folder: "log/" },
      { call: "sync", folder: "raft/" },
      { writeErrorChance: 1 },
      { kvErrorChance: 1 },
      fullDisk(disk, this.counts.failures + brick),
    ];
    const failure = prng.pick(failing);
    if ("call" in failure) {
      // Only one kind of file fails, so that the others do not stop the brick first.
      disk.fault = (call, path) =>
        call === failure.call && path.startsWith(failure.folder) ? "EIO" : null;
    } else Object.assign(disk.dials, failure);
    this.counts.failures += 1;
    const { syncFailures } = disk;
    let failedMs = never;
    const untilMs = this.#nowMs + prng.between(pollEveryMs, failureMsMax);
    const stopped = () => !machine.running || machine.bootCount !== bootCount;
    while (!stopped() && this.#nowMs < untilMs) {
      await pause(this.#scene, pollEveryMs);
      if (disk.syncFailures > syncFailures) failedMs = Math.min(failedMs, this.#nowMs);
      if (!stopped() && this.#nowMs - failedMs > stopWithinMs && !machine.isFrozen) {
        this.#scene.violation(`brick ${brick} goes on after a flush has failed`);
        break;
      }
    }
    await pause(this.#scene, prng.between(0, this.#dials.restartMsMax));
    Object.assign(disk.dials, before);
    disk.fault = null;
    cluster.start(brick);
  }

  async #slowDown(prng: Prng): Promise<void> {
    const { cluster } = this.#scene;
    const { dials } = cluster.world.machine(prng.pick(cluster.bricks)).disk;
    this.counts.slow += 1;
    dials.slowness = this.#dials.slowness;
    await pause(this.#scene, prng.between(100, slowMsMax));
    dials.slowness = 1;
  }

  /** Silently corrupts stored data, or makes it unreadable. */
  async #damage(prng: Prng): Promise<void> {
    let brick = this.#atlas.mayDamage(prng);
    while (brick === null) {
      await pause(this.#scene, orderMs);
      if (!this.#scene.working()) return;
      brick = this.#atlas.mayDamage(prng);
    }
    const shape = prng.unit();
    if (shape < 0.2) await this.#loseWrites(prng, brick);
    else if (shape < 0.35) await this.#rotIndex(prng, brick);
    else if (shape >= 0.5 || !(await this.#loseFiles(prng, brick))) {
      for (let strikes = prng.between(1, strikesMax); strikes > 0; strikes -= 1) {
        this.#strike(prng, brick);
      }
    }
  }

  /** Whether the brick may lack data that its disk had confirmed. */
  isHarmed(brick: BrickNumber): boolean {
    return this.#harmed.has(brick) || this.#withLostFiles.has(brick);
  }

  mayHaveRot(brick: BrickNumber): boolean {
    return this.#harmed.has(brick);
  }

  /** Deletes or cuts files of slots, under the running brick or not. False if it has none. */
  async #loseFiles(prng: Prng, brick: BrickNumber): Promise<boolean> {
    const { cluster } = this.#scene;
    const machine = cluster.world.machine(brick);
    const { disk } = machine;
    const paths = disk.paths().filter((path) => path.startsWith("log/slots-"));
    if (paths.length === 0) return false;
    if (prng.chance(0.5)) this.#checkpoint(brick);
    if (prng.chance(0.5)) machine.crash();
    this.#withLostFiles.add(brick);
    const first = prng.pick(paths);
    for (const path of paths.filter((other) => other === first || prng.chance(0.3))) {
      const sizeBytes = disk.file(path)?.sizeBytes;
      if (sizeBytes === undefined) continue;
      this.counts.lostFiles += 1;
      if (prng.chance(0.5)) disk.loseFile(path);
      else {
        disk.cutFile(path, prng.between(0, sizeBytes));
        // A write to the last slot gives the file its length back, with zeros in between.
        if (machine.running) this.#harmed.add(brick);
      }
    }
    // A write to a file that is gone stops the brick, and its supervisor starts it again.
    for (let starts = 0; starts < lostFileStartsMax; starts += 1) {
      cluster.start(brick);
      await pause(this.#scene, orderMs);
    }
    return true;
  }

  /**
   * The disk acknowledges some of the next writes but loses or misdirects them. This happens only
   * while the cluster is healthy, so that every write is on another disk too.
   */
  async #loseWrites(prng: Prng, brick: BrickNumber): Promise<void> {
    const { cluster } = this.#scene;
    if (prng.chance(0.5)) this.#checkpoint(brick);
    const { disk } = cluster.world.machine(brick);
    let left = prng.between(1, strayWritesMax);
    const misdirected = prng.chance(0.5);
    disk.stray = (path, file, lengthBytes) => {
      const isAimedAt = path.startsWith("log/") || path.startsWith("raft/log-");
      if (left === 0 || !isAimedAt || !cluster.isWhole() || prng.chance(0.5)) return null;
      left -= 1;
      this.#harmed.add(brick);
      if (misdirected) this.counts.misdirected += 1;
      else this.counts.lostWrites += 1;
      return { atBytes: misdirected ? wrongOffset(prng, file, lengthBytes) : null };
    };
    const untilMs = this.#nowMs + strayMsMax;
    while (left > 0 && this.#nowMs < untilMs) await pause(this.#scene, pollEveryMs);
    disk.stray = null;
  }

  /**
   * Makes an index entry unreadable, so that the brick stops whenever it reads the entry. After a
   * few restarts its supervisor deletes the index, which the brick rebuilds from the log.
   */
  async #rotIndex(prng: Prng, brick: BrickNumber): Promise<void> {
    const { cluster } = this.#scene;
    const machine = cluster.world.machine(brick);
    this.#checkpoint(brick);
    const index = machine.disk.kv(indexFolder);
    const atStart = prng.chance(rottenAtStartShare);
    if (atStart) await pause(this.#scene, prng.between(0, rottenAfterMsMax));
    const { bricks = {} } = cluster.anyNode()?.control.state() ?? {};
    if (index === undefined || bricks[String(brick)]?.status !== "up") return;
    const rotten = atStart ? this.#rotForStart(prng, brick, index) : index.rot(prng);
    if (!rotten) return;
    this.counts.rotten += 1;
    this.#atlas.doubt(brick);
    if (atStart) machine.kill();
    for (let starts = 0; index.isRotten && starts < rottenStartsMax;) {
      await pause(this.#scene, orderMs);
      if (!this.#scene.working()) break;
      if (machine.running) continue;
      starts += 1;
      cluster.start(brick);
      while (machine.running && !cluster.nodes.has(brick)) await pause(this.#scene, pollEveryMs);
      // Checkpoint, so that the records which the brick has rebuilt are persisted.
      this.#checkpoint(brick);
    }
    if (index.isRotten) await this.#doWithoutIndex(prng, brick);
    this.#atlas.release();
  }

  /** Damages a map record that changed after the checkpoint, so that log replay rebuilds it. */
  #rotForStart(prng: Prng, brick: BrickNumber, index: SimKvStore): boolean {
    const node = this.#scene.cluster.nodes.get(brick);
    const changed: string[] = [];
    for (const { shard, metadata, table } of node?.map.replicas() ?? []) {
      const name = { kind: "base", shard, incarnation: metadata.incarnation } as const;
      for (const entry of table.scan("base", shard, metadata.incarnation, null, 100_000).entries) {
        const key = recordKey(name, entry).toString("latin1");
        const stored = index.get(key);
        if (stored !== undefined && !stored.equals(entry.bytes)) changed.push(key);
      }
    }
    if (changed.length === 0) return false;
    index.rotKey(prng.pick(changed));
    return true;
  }

  /** Writes a checkpoint, so that the index is read at run time and not only at a start. */
  #checkpoint(brick: BrickNumber): void {
    try {
      this.#scene.cluster.nodes.get(brick)?.store.checkpoint();
    } catch (error) {
      // An injected disk fault hit the checkpoint.
      if (!(error instanceof BrickStopped)) throw error;
    }
  }

  /**
   * Deletes the index and restarts. If its log is incomplete, the brick cannot start and is lost.
   */
  async #doWithoutIndex(prng: Prng, brick: BrickNumber): Promise<void> {
    const { cluster } = this.#scene;
    const machine = cluster.world.machine(brick);
    let refused = false;
    cluster.onStartFailure = (which, error) => {
      const isRefusal = which === brick && error instanceof StoreOpenError;
      if (isRefusal && error.fault.code === "index_damaged") refused = true;
      if (refused || error instanceof DiskError) cluster.world.machine(which).kill();
      else cluster.world.clock.failure ??= { error };
    };
    machine.kill();
    machine.disk.loseKv(indexFolder);
    cluster.start(brick);
    while (!refused && !cluster.nodes.has(brick)) {
      await pause(this.#scene, pollEveryMs);
      cluster.start(brick);
    }
    cluster.onStartFailure = null;
    if (refused) await this.#giveUp(prng, brick);
  }

  #strike(prng: Prng, brick: BrickNumber): void {
    const file = this.#pickFile(prng, brick);
    const atBytes = file === null ? null : aim(prng, file);
    if (file === null || atBytes === null) return;
    this.#harmed.add(brick);
    if (prng.chance(0.6)) {
      this.counts.flips += 1;
      file.flipBit(atBytes * 8 + prng.between(0, 7));
      return;
    }
    this.counts.unreadable += 1;
    const sectors = prng.between(1, unreadableSectorsMax);
    file.makeUnreadable(atBytes - (atBytes % sectorBytes), sectors * sectorBytes);
  }

  /** Picks a file to damage, usually of the log. Of duplicated files, only copy `a` is picked. */
  #pickFile(prng: Prng, brick: BrickNumber): SimFile | null {
    const { disk } = this.#scene.cluster.world.machine(brick);
    const paths = disk.paths();
    const log = paths.filter((path) => path.startsWith("log/"));
    const others = paths.filter((path) => /^raft\/log-|^raft\/state-a$|^superblock-a$/.test(path));
    const chosen = others.length === 0 || prng.chance(0.8) ? log : others;
    return chosen.length === 0 ? null : (disk.file(prng.pick(chosen)) ?? null);
  }

  get #nowMs(): number {
    return this.#scene.cluster.world.clock.nowMs;
  }
}

/** The ways in which a disk is full, in turn. */
function fullDisk(disk: SimDiskStore, turn: number): Partial<DiskDials> {
  const ways = [
    { capacityBytes: disk.usedBytes() },
    { capacityBytes: 0, reservesNothing: true },
    { quotaBytes: disk.usedBytes() },
    { quotaBytes: 0, reservesNothing: true },
  ];
  return ways[turn % ways.length]!;
}

/** Picks a random aligned offset in the file for a misdirected write. */
function wrongOffset(prng: Prng, file: SimFile, lengthBytes: number): number | null {
  const places = Math.floor((file.sizeBytes - lengthBytes) / placeBytes);
  return places < 1 ? null : prng.between(0, places) * placeBytes;
}

/** Picks an offset whose data is not all zeros. */
function aim(prng: Prng, file: SimFile): number | null {
  for (let attempt = 0; attempt < aimsMax; attempt += 1) {
    if (file.sizeBytes === 0) return null;
    const atBytes = prng.between(0, file.sizeBytes - 1);
    const near = file.read(atBytes, sectorBytes);
    if (near.some((byte) => byte !== 0)) return atBytes;
  }
  return null;
}
