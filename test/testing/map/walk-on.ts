import { TimeShare } from "../../../brick/platform/time-share.ts";
import { Workers } from "../../../brick/platform/workers.ts";
import { MapWalk } from "../../../brick/upkeep/walk/map-walk.ts";
import type { TestNode } from "./map-cluster.ts";

/** A walk of the shards that a test's brick leads. */
export function walkOn({ platform, map }: TestNode, workers = new Workers(platform)): MapWalk {
  const { clock } = platform;
  const share = new TimeShare({ clock, share: () => 0.1, servedCount: () => 0 });
  return new MapWalk({ clock, workers, share, led: () => map.led() });
}
