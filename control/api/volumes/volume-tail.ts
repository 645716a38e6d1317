import { volumeCalled } from "../../../brick/cluster/cluster-state.ts";
import { GiB } from "../../../brick/sizes.ts";
import type { BrickNode } from "../../node/brick-node.ts";
import type { AdminFault } from "../api.ts";
import { checkUse } from "./volume-use.ts";

/** How much is unmapped at a time. */
const stepBytesMax = 64 * GiB;

/**
 * Unmaps everything beyond `sizeBytes` before a volume shrinks. Otherwise that space would be lost,
 * and old data would reappear when the volume grows. Works from the end, so that an interrupted
 * shrink keeps as much data as possible. Returns null when done, and for a missing volume, which
 * the shrink command then reports.
 *
 * Without `force` it refuses while initiators use the volume: they would lose data for good, and
 * what they write behind the unmap would stay there.
 */
export async function dropTail(
  node: BrickNode,
  name: string,
  sizeBytes: number,
  force: boolean,
): Promise<AdminFault | null> {
  const record = volumeCalled(node.control.state(), name);
  if (record === undefined || record.sizeBytes <= sizeBytes) return null;
  const use = await checkUse(node, "shrink", record, force);
  if (!use.ok) return use.fault;
  const volume = node.volumes.open(record.name);
  if (volume?.info.uuid !== record.uuid) {
    return {
      code: "conflict",
      message: `cannot shrink volume ${name}: it was deleted or renamed meanwhile`,
    };
  }
  for (let endBytes = volume.info.sizeBytes; endBytes > sizeBytes; ) {
    const fromBytes = Math.max(sizeBytes, endBytes - stepBytesMax);
    const unmapped = await volume.unmap(fromBytes, endBytes - fromBytes);
    if (!unmapped.ok) {
      const message = `cannot shrink volume ${name} now: the data beyond the new end cannot all be removed, and some may be gone already; see \`endisk status\`, and try again`;
      return { code: "unavailable", message };
    }
    endBytes = fromBytes;
  }
  return null;
}
