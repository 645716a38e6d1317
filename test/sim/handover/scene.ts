import assert from "node:assert/strict";
import { type BrickNumber, grainBytes, KiB } from "../../../brick/sizes.ts";
import { SimCluster, type SimClusterOptions } from "../sim-cluster.ts";

/** A host that writes at one portal, while something happens to a brick with a given role. */

export const roles = ["replica", "leader", "gateway", "gateway and leader"] as const;

/** Brick 1 serves the volume. Every victim has a replica of its shard, and is not the portal. */
export async function sceneFor(role: (typeof roles)[number], options: SimClusterOptions = {}) {
  const cluster = await SimCluster.start({ shardCount: 1, ...options });
  await cluster.disk.open(1);
  await cluster.until(() => cluster.shard().primary === 1 && cluster.isWhole());
  const replica = cluster.shard().members.find((brick) => brick !== 1)!;
  const third = cluster.otherThan(1, replica);
  const [victim, portal] = role.includes("gateway") ? [1, third] : [replica, 1];
  const leader = role.includes("leader") ? victim : third;
  if (cluster.raftLeader !== leader) await cluster.handOver(leader);
  await useFor(cluster, portal, 1000);
  assert.ok(cluster.shard().members.includes(victim));
  return { cluster, victim, portal };
}

/** Writes and checks, small and large, and returns the simulated time of the slowest pair. */
export async function useFor(
  cluster: SimCluster,
  through: BrickNumber,
  forMs: number,
  retry = false,
) {
  const { clock } = cluster.world;
  const endMs = clock.nowMs + forMs;
  let longestMs = 0;
  for (let at = 0; clock.nowMs < endMs; at += 1) {
    const sinceMs = clock.nowMs;
    await cluster.disk.write((at % 16) * grainBytes, at % 3 ? 4 * KiB : grainBytes, {
      through,
      retry,
    });
    await cluster.disk.verifyRange(((at + 8) % 16) * grainBytes, grainBytes, { through, retry });
    longestMs = Math.max(longestMs, clock.nowMs - sinceMs);
    await cluster.run(30);
  }
  return longestMs;
}

export function assertBelow(ms: number, limitMs: number, what = "the pause"): void {
  assert.ok(ms < limitMs, `${what}: ${Math.round(ms)} ms, and not below ${limitMs}`);
}
