import { grainState } from "../../../brick/backup/backup-data.ts";
import { grainsPerShardRun } from "../../../brick/cluster/cluster-state.ts";
import type { Clock } from "../../../brick/host/host.ts";
import { grainBytes } from "../../../brick/sizes.ts";
import {
  SnapshotFault,
  type SnapshotFaultCode,
} from "../../../brick/volume/past/snapshot-fault.ts";
import type { SnapshotReader } from "../../../brick/volume/past/snapshot-reader.ts";
import { faultReply } from "../admin/faults.ts";
import type { AdminFaultCode, AdminReply } from "../api.ts";
import type { ChangedRange, ChangedRanges } from "../snapshot-api.ts";

/** Reads snapshots for programs that back volumes up. */

/** After so many ranges, or so long, the caller asks again for the rest. */
const rangesMax = 1000;
const lookMsMax = 1000;

/** `isCompared`: with an older snapshot, so that what has no data any more is told, too. */
export function changedRanges(
  reader: SnapshotReader,
  fromBytes: number,
  isCompared: boolean,
  clock: Clock,
): Promise<AdminReply<ChangedRanges>> {
  return confirmed(reader, async () => {
    const endMs = clock.nowMs() + lookMsMax;
    const endGrain = reader.sizeBytes / grainBytes;
    const ranges: ChangedRange[] = [];
    let grain = Math.floor(fromBytes / grainBytes);
    while (grain < endGrain && ranges.length < rangesMax && clock.nowMs() < endMs) {
      const runEnd = grain - (grain % grainsPerShardRun) + grainsPerShardRun;
      const states = await reader.look(grain, Math.min(runEnd, endGrain) - grain);
      for (const state of states) {
        const hasData = state === grainState.changed;
        if (hasData || (isCompared && state === grainState.empty)) {
          addGrain(ranges, grain * grainBytes, hasData);
        }
        grain += 1;
      }
    }
    const nextBytes = grain < endGrain ? grain * grainBytes : -1;
    return { volumeBytes: reader.sizeBytes, ranges, nextBytes };
  });
}

function addGrain(ranges: ChangedRange[], offsetBytes: number, hasData: boolean): void {
  const last = ranges.at(-1);
  if (last?.hasData === hasData && last.offsetBytes + last.lengthBytes === offsetBytes) {
    last.lengthBytes += grainBytes;
  } else ranges.push({ offsetBytes, lengthBytes: grainBytes, hasData });
}

export function readRange(
  reader: SnapshotReader,
  offsetBytes: number,
  lengthBytes: number,
): Promise<AdminReply<Buffer>> {
  return confirmed(reader, async () => {
    const first = Math.floor(offsetBytes / grainBytes);
    const end = Math.ceil((offsetBytes + lengthBytes) / grainBytes);
    const grains = Array.from({ length: end - first }, (_, at) => first + at);
    const from = offsetBytes - first * grainBytes;
    return Buffer.concat(await reader.read(grains)).subarray(from, from + lengthBytes);
  });
}

/** What was read counts only if the snapshot still exists. */
async function confirmed<Value>(
  reader: SnapshotReader,
  read: () => Promise<Value>,
): Promise<AdminReply<Value>> {
  try {
    const value = await read();
    if (await reader.confirm()) return { ok: true, value };
    return faultReply("not_found", "the snapshot was deleted meanwhile");
  } catch (error) {
    if (!(error instanceof SnapshotFault)) throw error;
    return faultReply(faultCodes[error.code], `cannot read the snapshot: ${error.message}`);
  }
}

const faultCodes: Record<SnapshotFaultCode, AdminFaultCode> = {
  deleted: "not_found",
  unavailable: "unavailable",
  lost: "failed",
};
