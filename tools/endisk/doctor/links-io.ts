import { join } from "node:path";
import { namesAt, textAt } from "../../linux/optional-files-io.ts";
import type { LinkFacts } from "./speed-checks.ts";

/** Reads the speed of a network device from /sys, or from the `folder` that stands in for it. */
export function linkFacts(device: string, folder = "/sys/class/net"): LinkFacts {
  // One connection uses one adapter of a bond.
  const megabits = Math.max(0, ...adapterSpeedsAt(join(folder, device)));
  return { device, megabits: megabits > 0 ? megabits : null };
}

/** Bridges, bonds and veth devices claim a speed of their own, so only real adapters count. */
function adapterSpeedsAt(path: string): number[] {
  const names = namesAt(path);
  if (names.includes("device")) return [Number(textAt(join(path, "speed")))];
  const lower = names.filter((name) => name.startsWith("lower_"));
  return lower.flatMap((name) => adapterSpeedsAt(join(path, name)));
}
