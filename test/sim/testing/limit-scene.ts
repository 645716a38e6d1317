import assert from "node:assert/strict";
import { type BrickNumber, KiB, MiB } from "../../../brick/sizes.ts";
import { VolumeTask } from "../../../brick/volume/volume.ts";
import { SimCluster, type SimClusterOptions, volumeName } from "../sim-cluster.ts";
import { apiAt } from "./sim-api.ts";

interface Load {
  readonly portal: BrickNumber;
  /** How many commands the host keeps in flight. */
  readonly depth: number;
  readonly name?: string;
  readonly bytes?: number;
  /** By default, reads and writes alternate. */
  readonly only?: "read" | "write";
}

/** A cluster whose hosts ask for as much as they can get. Brick 1 serves the first volume. */
export class LimitScene {
  readonly cluster: SimCluster;
  /** Set it before a limit is lifted: local reads of zeros take no time, and would never end. */
  isStopped = false;

  constructor(options: Partial<SimClusterOptions> = {}) {
    const sizes = { bricks: 3, shardCount: 2, volumeBytes: 256 * MiB, copies: 2 };
    this.cluster = new SimCluster({ seed: 1, ...sizes, ...options });
  }

  static async begin(): Promise<LimitScene> {
    const scene = new LimitScene();
    await scene.cluster.create();
    await scene.attach(volumeName, 1);
    return scene;
  }

  get api() {
    return apiAt(this.cluster.anyNode()!);
  }

  run(ms: number): Promise<void> {
    return this.cluster.world.runFor(ms);
  }

  async attach(name: string, brick: BrickNumber): Promise<void> {
    await this.run(200);
    const moved = this.cluster.volumeAt(brick, name)!.moveTo(brick);
    assert.ok((await this.cluster.world.complete(moved)).ok);
    await this.run(200);
  }

  async addVolume(name: string, brick: BrickNumber = 1): Promise<void> {
    const created = this.api("POST /v1/volumes", { name, sizeBytes: 256 * MiB });
    assert.ok((await this.cluster.world.complete(created)).ok);
    await this.attach(name, brick);
  }

  async snapshot(name: string, volume: string): Promise<void> {
    const taken = this.api("POST /v1/snapshots", { name, volumes: [volume] });
    assert.ok((await this.cluster.world.complete(taken)).ok);
  }

  stepWallClocks(byMs: number): void {
    for (const brick of this.cluster.bricks) {
      this.cluster.world.machine(brick).clock.wallSkewMs += byMs;
    }
  }

  /** Starts a host. Returns its counters, which change as simulated time passes. */
  load({ portal, depth, name = volumeName, bytes = 4 * KiB, only }: Load) {
    const counters = { done: 0, slowestMs: 0, faults: [] as string[] };
    const volume = this.cluster.volumeAt(portal, name)!;
    const { clock } = this.cluster.world;
    const nexus = { initiatorPort: "iqn.2026-11.example:a,i,0x00023d000001", targetPort: portal };
    // Zeros are not stored, which keeps the simulation short.
    const data = [Buffer.alloc(bytes)];
    const work = async (slot: number) => {
      for (let turn = slot; counters.faults.length === 0 && !this.isStopped; turn += 1) {
        const task = new VolumeTask(nexus, volume.unit().noticeNext);
        const startMs = clock.nowMs;
        const isRead = only === undefined ? turn % 2 === 0 : only === "read";
        const at = slot * bytes;
        const end = await (isRead ? volume.read(at, bytes, task) : volume.write(at, data, task));
        counters.slowestMs = Math.max(counters.slowestMs, clock.nowMs - startMs);
        if (end.ok) counters.done += 1;
        else counters.faults.push(end.fault.code);
      }
    };
    for (let slot = 0; slot < depth; slot += 1) void work(slot);
    return counters;
  }
}
