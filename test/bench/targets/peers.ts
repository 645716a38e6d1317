import { closeSync, ftruncateSync, mkdirSync, openSync } from "node:fs";
import { join } from "node:path";
import { Ceph } from "./ceph.ts";
import { volumeName, volumeNames } from "./cluster-target.ts";
import type { Target } from "./target.ts";
import { Tgt } from "./tgt.ts";

/** A target that has been started for the bench. */
export interface Peer extends Target {
  stop(): Promise<void>;
}

export interface PeerPlan {
  /** The data folder of this target, created if missing. */
  readonly folder: string;
  readonly volumes: number;
  readonly volumeBytes: number;
  /** Returns each session's URL. `urlOf` gives the URL of a volume. */
  sessionUrls(urlOf: (volume: number) => string): string[];
}

/** Starts tgtd with a plain file for each volume: one copy, in the page cache. */
export async function startTgtd(plan: PeerPlan): Promise<Peer> {
  mkdirSync(plan.folder, { recursive: true });
  const stores = Array.from({ length: plan.volumes }, (_, volume) => {
    const path = join(plan.folder, `${volume}.img`);
    const file = openSync(path, "w");
    ftruncateSync(file, plan.volumeBytes);
    closeSync(file);
    return ["--backing-store", path];
  });
  const tgt = await Tgt.start(plan.folder, stores);
  const urls = plan.sessionUrls((volume) => tgt.urls[volume]!);
  return {
    name: "tgtd",
    urls,
    pids: () => [tgt.pid],
    scrape: async () => [],
    stop: () => tgt.stop(),
  };
}

export interface CephPlan extends PeerPlan {
  readonly bricks: number;
  readonly copies: number;
  readonly capacityBytes: number;
  /** The memory budget of each OSD in bytes, or null for Ceph's default. */
  readonly memory: number | null;
}

/** Starts Ceph with one OSD per brick of END. */
export async function startCeph(plan: CephPlan): Promise<Peer> {
  const { folder, bricks: osds, copies, capacityBytes, memory } = plan;
  const ceph = await Ceph.start({ folder, osds, copies, capacityBytes, memory });
  try {
    const images = volumeNames(plan);
    for (const image of images) await ceph.createImage(image, plan.volumeBytes);
    return {
      name: "Ceph",
      urls: plan.sessionUrls(volumeName),
      cephConfiguration: ceph.configuration,
      pids: () => ceph.pids,
      scrape: async () => [],
      stop: () => ceph.stop(),
    };
  } catch (error) {
    await ceph.stop();
    throw error;
  }
}
