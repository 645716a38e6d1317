import { grainBytes, KiB } from "../../../brick/sizes.ts";
import { Initiator, readCapacityBytes, transferCdb } from "../../harness/load/initiator-io.ts";
import { type RealCluster, targetOf } from "../../harness/real-cluster-io.ts";

/** How much of each grain is written. */
export const writtenBytes = 4 * KiB;
const depth = 32;
/** SAM-5 §5.3.1: the target cannot run the command now; the initiator should send it again. */
const busyStatus = 0x08;

export async function connectToVolume(
  cluster: RealCluster,
  volume = "disk0",
  brick = 1,
): Promise<Initiator> {
  const [host, port] = cluster.portal(brick).split(":");
  const address = { host: host!, port: Number(port), target: targetOf(volume) };
  const initiator = await Initiator.connect(address);
  // The first command of a session fails with a unit attention, which this call retries.
  await readCapacityBytes(initiator);
  return initiator;
}

/** Calls `act` for every `step`-th grain below `count`, with up to `depth` calls in flight. */
export async function forEachGrain(
  count: number,
  step: number,
  act: (grain: number) => Promise<void>,
): Promise<void> {
  let next = 0;
  const worker = async () => {
    while (next < count) {
      const grain = next;
      next += step;
      await act(grain);
    }
  };
  await Promise.all(Array.from({ length: depth }, worker));
}

export function writeGrains(
  initiator: Initiator,
  count: number,
  contentOf: (grain: number) => Buffer,
): Promise<void> {
  return forEachGrain(count, 1, async (grain) => {
    const cdb = transferCdb("write", grain * grainBytes, writtenBytes);
    await commandUntilReady(initiator, cdb, { write: contentOf(grain) });
  });
}

/** Retries the command while the target answers BUSY. */
export async function commandUntilReady(
  initiator: Initiator,
  cdb: Buffer,
  transfer: { write: Buffer } | { readBytes: number },
): Promise<{ data: Buffer; busyCount: number }> {
  for (let busyCount = 0; ; busyCount += 1) {
    const { status, sense, data } = await initiator.command(cdb, transfer);
    if (status === 0) return { data, busyCount };
    if (status !== busyStatus) throw new Error(`SCSI status ${status}, sense ${sense}`);
  }
}
