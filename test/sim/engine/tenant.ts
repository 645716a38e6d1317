import { ownBranch } from "../../../brick/cluster/branch-numbers.ts";
import { Branches, liveGeneration } from "../../../brick/cluster/branches.ts";
import type { ClusterState } from "../../../brick/cluster/cluster-state.ts";
import { iopsMin } from "../../../brick/cluster/records/io-limits.ts";
import { costOf } from "../../../brick/cluster/volume-codes.ts";
import { readThrough } from "../../../brick/map/replica/read-points.ts";
import type { Replica } from "../../../brick/map/replica/replica-state.ts";
import { Prng } from "../../../brick/platform/prng.ts";
import { type BrickNumber, sectorBytes, TiB } from "../../../brick/sizes.ts";
import { VolumeTask } from "../../../brick/volume/volume.ts";
import type { SimCluster } from "../sim-cluster.ts";
import { ledRecords } from "./copies.ts";
import type { DialGroup } from "./fault-dials.ts";
import { choosePortal, patiently, pause, type Scene } from "./scene.ts";

/** Share of runs in which all volumes belong to a project. */
const tenantShare = 0.4;
const project = "lab";
const limitedName = "limited";
const limitedUuid = "1e".repeat(16);
const hostCount = 4;
/** How far the IOPS may be from the limit. It covers the drift of the bricks' clocks. */
const tolerance = 0.05;
const retryMs = 100;
const warmUpMs = 5000;
const minuteMs = 60_000;
/** The project's used space must be right within this time after the last write. */
const countedMsMax = 300_000;
const compareEveryMs = 10_000;

export function hasTenant(run: { seed: number; dials: readonly DialGroup[] }): boolean {
  const prng = new Prng(run.seed + 0.1875 * 2 ** 32);
  return run.dials.includes("projects") && prng.chance(tenantShare);
}

export interface TenantCounts {
  limitedReads: number;
  /** The project's used space at the end, which a recount from the map has confirmed. */
  recountedBytes: number;
}

/**
 * A project owns all volumes, and greedy hosts read one that has a limit, through any portal. Under
 * faults they must not get more than the limit, and afterwards they must get all of it. At rest,
 * the project's used space must equal a recount from the map, to the byte.
 */
export class Tenant {
  readonly counts: TenantCounts = { limitedReads: 0, recountedBytes: 0 };
  readonly #scene: Scene;
  readonly #prng: Prng;
  readonly #attachmentEpochs = new Set<number | undefined>();
  #begunMs = 0;

  constructor(scene: Scene) {
    this.#scene = scene;
    this.#prng = new Prng(scene.cluster.options.seed + 0.9375 * 2 ** 32);
  }

  /** Call once all other volumes exist. */
  async prepare(): Promise<void> {
    const { cluster } = this.#scene;
    await cluster.addVolume(limitedName, limitedUuid);
    await cluster.submit({ type: "limitVolume", name: limitedName, iops: iopsMin });
    await cluster.submit({ type: "createProject", name: project, usedBytesMax: TiB });
    for (const name of Object.keys(this.#state.volumes)) {
      await cluster.submit({ type: "moveVolume", name, project });
    }
  }

  /** The promise settles once the faults have ended. */
  run(): Promise<void>[] {
    this.#begunMs = this.#nowMs;
    return [this.#readWhile(() => this.#scene.working())];
  }

  /** Call once the cluster is healthy, and nothing else is read or written. */
  async check(): Promise<string | null> {
    return this.#checkExcess() ?? (await this.#checkRate()) ?? (await this.#checkUsedSpace());
  }

  /** Each new gateway begins with the burst of one second. */
  #checkExcess(): string | null {
    const seconds = ((1 + tolerance) * (this.#nowMs - this.#begunMs)) / 1000;
    const gateways = this.#attachmentEpochs.size;
    const { limitedReads } = this.counts;
    if (limitedReads <= iopsMin * (seconds + gateways)) return null;
    return `${limitedReads} reads in ${seconds} s at ${gateways} gateways exceed the limit`;
  }

  async #checkRate(): Promise<string | null> {
    const { world } = this.#scene.cluster;
    let isReading = true;
    const reading = this.#readWhile(() => isReading);
    await world.runFor(warmUpMs);
    const before = this.counts.limitedReads;
    await world.runFor(minuteMs);
    const iops = (1000 * (this.counts.limitedReads - before)) / minuteMs;
    isReading = false;
    await world.complete(reading);
    return Math.abs(iops / iopsMin - 1) <= tolerance ? null : `${iops} IOPS, not ${iopsMin}`;
  }

  async #checkUsedSpace(): Promise<string | null> {
    const { cluster } = this.#scene;
    for (let leftMs = countedMsMax; ; leftMs -= compareEveryMs) {
      const { usedBytes = 0 } = this.#state.projects[project]!;
      this.counts.recountedBytes = recount(cluster, this.#state);
      if (usedBytes === this.counts.recountedBytes) return null;
      if (leftMs <= 0) return `a project uses ${this.counts.recountedBytes}, not ${usedBytes}`;
      await cluster.world.runFor(compareEveryMs);
    }
  }

  async #readWhile(goesOn: () => boolean): Promise<void> {
    const scene = this.#scene;
    const host = async () => {
      while (goesOn()) {
        const place = choosePortal(scene, this.#prng, limitedName);
        const nexus = { initiatorPort: "iqn.2026-11.example:greedy,i,0x00023d000001" };
        const task = new VolumeTask({ ...nexus, targetPort: place?.brick ?? 0 });
        const read = place?.volume.read(0, sectorBytes, task);
        const end = read && (await patiently(scene, place!.brick, read));
        if (end?.ok) this.#noteRead(place!.brick);
        // A local read of zeros takes no time, so without a limit this loop would stop the clock.
        await pause(scene, end?.ok ? 1 : retryMs);
      }
    };
    await Promise.all(Array.from({ length: hostCount }, host));
  }

  #noteRead(portal: BrickNumber): void {
    const state = this.#scene.cluster.nodes.get(portal)?.control.state();
    this.#attachmentEpochs.add(state?.attachments[limitedUuid]?.epoch);
    this.counts.limitedReads += 1;
  }

  get #state(): ClusterState {
    return this.#scene.cluster.anyNode()!.control.state();
  }

  get #nowMs(): number {
    return this.#scene.cluster.world.clock.nowMs;
  }
}

/** The space of all volumes, found by reading each grain at each point that somebody can read. */
function recount(cluster: SimCluster, state: ClusterState): number {
  const branches = new Branches();
  const seen = new Set<string>();
  let bytes = 0;
  for (const { replica, entry } of ledRecords(cluster)) {
    const branch = ownBranch(entry.branch);
    const place = `${replica.shard} ${branch} ${entry.grain}`;
    const form = branches.coldFormOf(state, branch);
    if (form === null || seen.has(place)) continue;
    seen.add(place);
    const generations = branches.readersOf(state, branch).flatMap(({ points, recoveryPoints }) => {
      const at = points.findIndex((point) => point.branch === branch);
      return at === 0 && recoveryPoints ? [...recoveryPoints] : [points[at]!.generation];
    });
    const cost = costOf({ ...form, copies: branches.copiesOf(state, branch)! });
    bytes += cost * sectorBytes * sectorsOf(replica, branch, entry.grain, new Set(generations));
  }
  return bytes;
}

/** The sectors that the volume has now, and those of chunks that only its past has. */
function sectorsOf(replica: Replica, branch: number, grain: number, generations: Set<number>) {
  const extentsAt = (generation: number) =>
    readThrough(replica, [{ branch, generation }], grain, 1).get(grain) ?? [];
  const namesAt = (generation: number) =>
    extentsAt(generation).flatMap(({ key, chunkSector, sectorCount: length }) =>
      Array.from({ length }, (_, at) => `${key.toString("hex")} ${chunkSector + at}`),
    );
  const isLive = generations.delete(liveGeneration);
  const past = new Set([...generations].flatMap(namesAt));
  if (!isLive) return past.size;
  if (past.size > 0) for (const name of namesAt(liveGeneration)) past.delete(name);
  return extentsAt(liveGeneration).reduce((sum, { sectorCount }) => sum + sectorCount, past.size);
}
