import { grainState } from "../../../brick/cluster/snapshot-source.ts";
import { walkSnapshot } from "../../../brick/cluster/snapshot-walk.ts";
import type { Clock } from "../../../brick/platform/platform.ts";
import { grainBytes } from "../../../brick/sizes.ts";
import {
  SnapshotFault,
  type SnapshotFaultCode,
} from "../../../brick/volume/snapshot/snapshot-fault.ts";
import type { SnapshotReader } from "../../../brick/volume/snapshot/snapshot-reader.ts";
import { snapshotsOf } from "../../state/snapshots/snapshot-commands.ts";
import type { Admin } from "../admin/admin.ts";
import { Refusal } from "../admin/refusal.ts";
import type { AdminFaultCode } from "../api.ts";
import {
  chosenSnapshot,
  isCalled,
  type SnapshotChoice,
  volumeNames,
  volumeWithPast,
} from "./snapshots.ts";

/** Reads snapshots for programs that back volumes up. */

/** A reply ends after this many ranges or this much time. The caller then asks for the rest. */
const rangesMax = 1000;
const scanMsMax = 1000;

/** A changed byte range. If `hasData` is false, the range now reads as zeros. */
interface ChangedRange {
  offset: number;
  length: number;
  hasData: boolean;
}

/** `since` names an older snapshot to compare with. */
export async function openSnapshot(admin: Admin, choice: SnapshotChoice, since?: string) {
  const { id, name, volumes } = await chosenSnapshot(admin, choice);
  const { state } = admin;
  const uuids = Object.keys(volumes);
  const wanted =
    choice.volume === undefined ? undefined : volumeWithPast(admin, choice.volume).uuid;
  if (wanted === undefined && uuids.length > 1) {
    const names = volumeNames(state, uuids).join(", ");
    throw new Refusal("conflict", `snapshot ${name} has several volumes: name one of ${names}`);
  }
  const volume = wanted ?? uuids[0]!;
  const older = snapshotsOf(state, volume).find((snapshot) => isCalled(snapshot, since ?? ""));
  if (since !== undefined && older === undefined) {
    throw new Refusal("not_found", `the volume has no snapshot ${since} to compare with`);
  }
  const reader = admin.node.volumes.openSnapshot({ snapshot: id, volume, older: older?.id ?? "" });
  if (reader === null) throw new Refusal("not_found", `there is no snapshot ${name}`);
  return reader;
}

/** Lists changed ranges. With an older snapshot (`isCompared`), newly unmapped ranges count too. */
export function changedRanges(
  reader: SnapshotReader,
  fromBytes: number,
  isCompared: boolean,
  clock: Clock,
) {
  return confirmed(reader, async () => {
    const endMs = clock.nowMs() + scanMsMax;
    const volumeBytes = reader.sizeBytes;
    const ranges: ChangedRange[] = [];
    const add = (state: number, firstGrain: number, endGrain: number) => {
      const hasData = state === grainState.changed;
      if (!hasData && !(isCompared && state === grainState.empty)) return;
      const [offset, length] = [firstGrain * grainBytes, (endGrain - firstGrain) * grainBytes];
      const last = ranges.at(-1);
      if (last?.hasData === hasData && last.offset + last.length === offset) last.length += length;
      else ranges.push({ offset, length, hasData });
    };
    for await (const step of walkSnapshot(reader, false, Math.floor(fromBytes / grainBytes))) {
      const { firstGrain, endGrain } = step;
      if ("state" in step) add(step.state, firstGrain, endGrain);
      else
        step.states.forEach((state, at) => void add(state, firstGrain + at, firstGrain + at + 1));
      const next = endGrain * grainBytes;
      const mustStop = ranges.length >= rangesMax || clock.nowMs() >= endMs;
      if (mustStop && next < volumeBytes) return { volumeBytes, ranges, next };
    }
    return { volumeBytes, ranges, next: undefined };
  });
}

export function readRange(
  reader: SnapshotReader,
  offsetBytes: number,
  lengthBytes: number,
): Promise<Buffer> {
  requireWithin(reader, offsetBytes + lengthBytes);
  return confirmed(reader, async () => {
    const first = Math.floor(offsetBytes / grainBytes);
    const end = Math.ceil((offsetBytes + lengthBytes) / grainBytes);
    const grains = Array.from({ length: end - first }, (_, at) => first + at);
    const from = offsetBytes - first * grainBytes;
    return Buffer.concat(await reader.read(grains)).subarray(from, from + lengthBytes);
  });
}

export function requireWithin({ sizeBytes }: { sizeBytes: number }, endBytes: number): void {
  if (endBytes <= sizeBytes) return;
  const message = `byte ${endBytes} is beyond the end: the volume has ${sizeBytes} bytes in this snapshot`;
  throw new Refusal("invalid", message);
}

/** Runs `read`, and refuses its result if the snapshot was deleted meanwhile. */
async function confirmed<Value>(
  reader: SnapshotReader,
  read: () => Promise<Value>,
): Promise<Value> {
  try {
    const value = await read();
    if (await reader.confirm()) return value;
    throw new Refusal("not_found", "the snapshot was deleted meanwhile");
  } catch (error) {
    if (!(error instanceof SnapshotFault)) throw error;
    throw new Refusal(faultCodes[error.code], `cannot read the snapshot: ${error.message}`);
  }
}

const faultCodes: Record<SnapshotFaultCode, AdminFaultCode> = {
  deleted: "not_found",
  unavailable: "unavailable",
  lost: "failed",
};
