import type { BrickNumber } from "../../../brick/sizes.ts";
import type { PacketDials } from "../platform/sim-paths.ts";
import type { SimCluster } from "../sim-cluster.ts";

export const soundLink: PacketDials = { losesLarge: false, packetLoss: 0 };

/** Some links of a brick. By default all are meant, in both directions. */
interface Links {
  readonly peers?: readonly BrickNumber[];
  readonly ways?: "both" | "in" | "out";
}

export function setLinks(
  { world, bricks }: SimCluster,
  brick: BrickNumber,
  dials: Partial<PacketDials>,
  { peers = bricks, ways = "both" }: Links = {},
): void {
  for (const peer of peers.filter((other) => other !== brick)) {
    if (ways !== "in") world.network.set(brick, peer, dials);
    if (ways !== "out") world.network.set(peer, brick, dials);
  }
}

/** Makes the links lose packets for a while. */
export function spoilLinks(
  cluster: SimCluster,
  brick: BrickNumber,
  fault: Partial<PacketDials>,
  forMs: number,
  links?: Links,
): void {
  setLinks(cluster, brick, fault, links);
  cluster.world.after(forMs, () => setLinks(cluster, brick, soundLink, links));
}
