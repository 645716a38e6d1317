import { blake3 } from "../blake3.ts";

/** NAA type 6 ("registered extended"), then an unassigned IEEE company id, since END has none. */
export const wwnPrefix = "602454e";

/**
 * The worldwide name of a new volume, as 32 hex digits (SPC-4 §7.8.6.6.5). Hosts join disks with
 * equal names into one multipath device. Callers choose the uuid, and may choose the same one in
 * another cluster, or again after a volume was destroyed. So the name is a hash of the uuid, the
 * cluster and the volume's first branch, whose number is never used again.
 */
export function newWwn(clusterId: string, uuid: string, branch: number): string {
  const hash = blake3(Buffer.from(`endisk wwn 1 ${clusterId} ${uuid} ${branch}`));
  return (wwnPrefix + hash.toString("hex")).slice(0, 32);
}
