import { type MirrorMode, mirrorModes } from "../../../brick/cluster/records/mirrors.ts";
import { KiB } from "../../../brick/sizes.ts";
import type { CongestionControl } from "./line.ts";
import { type LinkOptions, SimulatedLink, storeMs } from "./simulated-link.ts";

/** The experiments of "Smoke and Mirrors", section 5, on the simulated link. */

export const paperCode = [8, 3] as const;
const smallWriteBytes = 4 * KiB;
const largeWriteBytes = 128 * KiB;

export interface Disaster {
  readonly writes: number;
  /** Writes that the secondary lacks, of those that were queued, and of those that were sent. */
  readonly lostQueued: number;
  readonly lostSent: number;
  readonly groupLossesMax: number;
}

/**
 * 2,000 small writes a second, which nearly fill the line with FEC. After 0.1 s the line begins to
 * lose packets, and 0.5 s later the primary site dies. The load does not depend on answers, so one
 * run shows both `local-sync+fec` and `network-sync`.
 */
export function runDisaster(options: Omit<LinkOptions, "oneWayMs">, loss: number): Disaster {
  const link = new SimulatedLink({ ...options, oneWayMs: 50 });
  const { clock, line, sender } = link;
  line.diesAtMs = 600;
  clock.after(100, () => {
    line.loss = loss;
  });
  const writes = 1200;
  for (let write = 0; write < writes; write += 1) {
    link.write(smallWriteBytes);
    clock.runFor(line.diesAtMs / writes);
  }
  sender.close();
  clock.runFor(1000);
  const wholeWrites = (bytes: number) => Math.floor(bytes / smallWriteBytes);
  const lostOf = (bytes: number) =>
    Math.max(0, wholeWrites(bytes) - wholeWrites(link.receivedBytes));
  const { groupLossesMax } = link;
  return {
    writes,
    lostQueued: lostOf(sender.lengthBytes),
    lostSent: lostOf(sender.sentBytes),
    groupLossesMax,
  };
}

/** The times from the append of a write to its delivery, sorted: 3 s of 1,000 small writes each. */
export function runLatency(options: Omit<LinkOptions, "oneWayMs">, loss: number): number[] {
  const link = new SimulatedLink({ ...options, oneWayMs: 50 });
  const writes = 3000;
  const latenciesMs: number[] = [];
  link.line.loss = loss;
  link.onReceive = () => {
    while ((latenciesMs.length + 1) * smallWriteBytes <= link.receivedBytes) {
      // Write number n was appended at n ms.
      latenciesMs.push(link.clock.nowMs() - latenciesMs.length);
    }
  };
  for (let write = 0; write < writes; write += 1) {
    link.write(smallWriteBytes);
    link.clock.runFor(1);
  }
  while (latenciesMs.length < writes && !link.clock.isIdle) link.clock.runFor(1000);
  if (latenciesMs.length < writes) throw new Error(`only ${latenciesMs.length} writes arrived`);
  return latenciesMs.sort((a, b) => a - b);
}

export function percentile(sorted: readonly number[], share: number): number {
  return sorted[Math.ceil(share * sorted.length) - 1]!;
}

export interface Load {
  readonly mode: Exclude<MirrorMode, "async">;
  readonly tcp?: CongestionControl;
  readonly oneWayMs: number;
  readonly loss: number;
  readonly seed: number;
}

/** The bytes per second that reach the secondary from 64 testers with large writes. */
export function runGoodput(load: Load): number {
  const { link, warmUpMs, measuredMs } = startTesters(load, 64, largeWriteBytes);
  link.clock.runFor(warmUpMs);
  // Blocks arrive whole, so the time runs from one delivery to another.
  const deliveries: { atMs: number; bytes: number }[] = [];
  link.onReceive = () => deliveries.push({ atMs: link.clock.nowMs(), bytes: link.receivedBytes });
  link.clock.runFor(measuredMs);
  const [first, last] = [deliveries[0]!, deliveries.at(-1)!];
  return (1000 * (last.bytes - first.bytes)) / (last.atMs - first.atMs);
}

/** The small writes per second of one tester. */
export function runOneTester(load: Load): number {
  const { link, warmUpMs, measuredMs } = startTesters(load, 1, smallWriteBytes);
  link.clock.runFor(warmUpMs);
  const beforeBytes = link.sender.lengthBytes;
  link.clock.runFor(measuredMs);
  return (1000 * (link.sender.lengthBytes - beforeBytes)) / smallWriteBytes / measuredMs;
}

/** Each tester has one write outstanding. It waits for room in the send buffer, in every mode. */
function startTesters(load: Load, testers: number, writeBytes: number) {
  const { waitsUntil, hasFec } = mirrorModes[load.mode];
  const link = new SimulatedLink({ ...load, code: hasFec ? paperCode : null });
  const { sender, clock } = link;
  const prefix = (
    { queued: "lengthBytes", sent: "sentBytes", stored: "acknowledgedBytes" } as const
  )[waitsUntil];
  const unanswered: number[] = [];
  let storedCount = 0;
  const startWrite = () =>
    clock.after(storeMs, () => {
      storedCount += 1;
      link.onChange();
    });
  link.onChange = () => {
    for (; storedCount > 0 && link.hasRoomFor(writeBytes); storedCount -= 1) {
      unanswered.push(link.write(writeBytes));
    }
    for (; (unanswered[0] ?? Infinity) <= sender[prefix]; unanswered.shift()) startWrite();
  };
  link.line.loss = load.loss;
  for (let tester = 0; tester < testers; tester += 1) startWrite();
  // TCP is cheap to simulate, and its send buffer takes seconds to fill.
  return { link, warmUpMs: hasFec ? 500 : 5000, measuredMs: hasFec ? 2000 : 10_000 };
}
