import type { BrickNumber } from "../../../brick/sizes.ts";
import type { PacketDials } from "../platform/sim-paths.ts";
import type { SimCluster } from "../sim-cluster.ts";

export const soundLink: PacketDials = { losesLarge: false, packetLoss: 0 };

/** For a while, the links of the brick lose packets: by default all links, in both directions. */
export function spoilLinks(
  cluster: SimCluster,
  brick: BrickNumber,
  fault: Partial<PacketDials>,
  forMs: number,
  { peers = cluster.bricks, ways = "both" as "both" | "in" | "out" } = {},
): void {
  const { network } = cluster.world;
  const others = peers.filter((peer) => peer !== brick);
  const set = (dials: Partial<PacketDials>) => {
    for (const peer of others) {
      if (ways !== "in") network.set(brick, peer, dials);
      if (ways !== "out") network.set(peer, brick, dials);
    }
  };
  set(fault);
  cluster.world.after(forMs, () => set(soundLink));
}
