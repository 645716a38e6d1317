import { hasLabel, type Labels } from "./records/labels.ts";
import { transferSuffix } from "./transfer-names.ts";

/**
 * A mount of a snapshot or recovery point reads a read-only clone, so that retention cannot take
 * its data away. The clone has the name of an export, which keeps it from all schedules. The mount
 * renews a lease by changing a label, and the leader destroys a clone whose label stays the same.
 */

export const leaseLabel = "mount/lease";
export const mountLeaseMs = 15 * 60_000;

const nameCharactersMax = 63;
const suffixOf = (uuid: string) => `.mount${transferSuffix("export", uuid)}`;

export function mountCloneName(source: string, uuid: string): string {
  return source.slice(0, nameCharactersMax - suffixOf(uuid).length) + suffixOf(uuid);
}

export function isMountClone(volume: { name: string; uuid: string; labels?: Labels | undefined }) {
  return hasLabel(volume, leaseLabel) && volume.name.endsWith(suffixOf(volume.uuid));
}
