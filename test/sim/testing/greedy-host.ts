import assert from "node:assert/strict";
import { type BrickNumber, KiB } from "../../../brick/sizes.ts";
import { VolumeTask } from "../../../brick/volume/volume.ts";
import type { KnownDisk } from "../engine/known-disk.ts";
import { type SimCluster, volumeName } from "../sim-cluster.ts";

interface Load {
  readonly portal: BrickNumber;
  /** How many commands the host keeps in flight. */
  readonly depth: number;
  readonly name?: string;
  readonly bytes?: number;
  /** By default, reads and writes alternate. */
  readonly only?: "read" | "write";
}

/** Moves the volume to the gateway of this brick, and lets all bricks learn of it. */
export async function serveAt(cluster: SimCluster, disk: KnownDisk, brick: BrickNumber) {
  assert.ok((await cluster.world.complete((await disk.open(brick)).moveTo(brick))).ok);
  await cluster.run(200);
}

/**
 * Starts a host that asks for as much as it can get, and returns its live counters. Set `isStopped`
 * before a limit is lifted: local reads of zeros take no time, and would never end.
 */
export function greedyHost(
  cluster: SimCluster,
  { portal, depth, name = volumeName, bytes = 4 * KiB, only }: Load,
) {
  const counters = { done: 0, slowestMs: 0, faults: [] as string[], isStopped: false };
  const volume = cluster.volumeAt(portal, name)!;
  const { clock } = cluster.world;
  const nexus = { initiatorPort: "iqn.2026-11.example:a,i,0x00023d000001", targetPort: portal };
  // Zeros are not stored, which keeps the simulation short.
  const data = [Buffer.alloc(bytes)];
  const work = async (slot: number) => {
    for (let turn = slot; counters.faults.length === 0 && !counters.isStopped; turn += 1) {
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
