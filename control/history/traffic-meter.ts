import { initiatorNameOf } from "../../brick/logical-unit/iscsi-name.ts";

/** Measures the I/O on the volumes that this brick serves, by volume and host. */

/** How often the rates are sampled. */
export const tickMs = 2000;
/** A volume's meter is evicted after so many ticks without I/O. */
const idleTicksMax = (15 * 60_000) / tickMs;

/** I/O totals of one time interval. */
export interface Sums {
  readBytes: number;
  writeBytes: number;
  reads: number;
  writes: number;
  /** The sum of the commands' latencies. */
  busyMs: number;
}

export function noSums(): Sums {
  return { readBytes: 0, writeBytes: 0, reads: 0, writes: 0, busyMs: 0 };
}

export function addSums(sums: Sums, more: Readonly<Sums>): void {
  sums.readBytes += more.readBytes;
  sums.writeBytes += more.writeBytes;
  sums.reads += more.reads;
  sums.writes += more.writes;
  sums.busyMs += more.busyMs;
}

/** Adds to the totals under a key. */
export function addTo<Key>(totals: Map<Key, Sums>, key: Key, more: Readonly<Sums>): void {
  addSums(totals.getOrInsertComputed(key, noSums), more);
}

/** Ranks I/O, so that both many small commands and few large ones count: 64 KiB weigh as one. */
export function loadOf({ reads, writes, readBytes, writeBytes }: Sums): number {
  return reads + writes + (readBytes + writeBytes) / 65_536;
}

class VolumeMeter {
  /** The totals since the last tick, by initiator port. */
  readonly byPort = new Map<string, Sums>();
  /** The totals of the last complete tick. */
  last = noSums();
  /** The totals of all complete ticks. */
  readonly total = noSums();
  idleTicks = 0;
}

export class TrafficMeter {
  /** The meter of each volume, by uuid. */
  readonly #volumes = new Map<string, VolumeMeter>();

  /** Records a completed command. This is on the hot path, so it must be cheap. */
  answered(kind: string, elapsedMs: number, volume: string, doneBytes: number, port: string): void {
    const { byPort } = this.#volumes.getOrInsertComputed(volume, newVolumeMeter);
    const sums = byPort.getOrInsertComputed(port, noSums);
    sums.busyMs += elapsedMs;
    if (kind === "read") {
      sums.reads += 1;
      sums.readBytes += doneBytes;
    } else {
      sums.writes += 1;
      // Unmaps add no written bytes, however long their range is.
      if (kind === "write") sums.writeBytes += doneBytes;
    }
  }

  /** Must be called every `tickMs`. Returns the totals of each session since the last call. */
  tick(): { volume: string; host: string; sums: Sums }[] {
    const sessions = [];
    for (const [volume, meter] of this.#volumes) {
      meter.last = noSums();
      for (const [port, sums] of meter.byPort) {
        addSums(meter.last, sums);
        sessions.push({ volume, host: initiatorNameOf(port), sums });
      }
      addSums(meter.total, meter.last);
      meter.idleTicks = meter.byPort.size > 0 ? 0 : meter.idleTicks + 1;
      meter.byPort.clear();
      if (meter.idleTicks > idleTicksMax) this.#volumes.delete(volume);
    }
    return sessions;
  }

  /** Yields the totals of each volume that had I/O in the last tick. */
  *now(): Generator<[volume: string, sums: Sums]> {
    for (const [volume, { last }] of this.#volumes) {
      if (last.reads + last.writes > 0) yield [volume, last];
    }
  }

  /** Returns a volume's totals since its meter was made. They begin anew after an eviction. */
  total(volume: string): Readonly<Sums> {
    return this.#volumes.get(volume)?.total ?? noSums();
  }
}

const newVolumeMeter = () => new VolumeMeter();
