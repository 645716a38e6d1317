import { TimeShare } from "../../../host/time-share.ts";
import type { TestNode } from "../../../map/testing/map-cluster.ts";
import { MapWalk } from "../map-walk.ts";

/** A walk of the shards that a test's brick leads. */
export function walkOn({ host: { clock }, map }: TestNode): MapWalk {
  const share = new TimeShare({ clock, share: () => 0.1, servedCount: () => 0 });
  return new MapWalk({ clock, share, led: () => map.led() });
}
