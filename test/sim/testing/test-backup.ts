import { StoreError } from "../../../brick/backup/store/backup-store.ts";
import { pauseFor } from "../../../brick/platform/pause.ts";
import type { Platform } from "../../../brick/platform/platform.ts";
import type { Prng } from "../../../brick/platform/prng.ts";
import { grainBytes } from "../../../brick/sizes.ts";
import type { BackupSource } from "../../../brick/volume/restore/volume-restore.ts";

/** How the cluster state refers to the test backup. */
export const backupRecord = {
  repository: "7".repeat(32),
  digest: "5".repeat(64),
  backup: "monday",
} as const;

/** A backup in memory, whose repository can be made slow or unreachable. */
export class TestBackup {
  readonly sizeBytes: number;
  /** The grains that have data, in order. */
  readonly grains = new Map<number, Buffer>();
  readonly damaged = new Set<number>();
  isAway = false;
  /** The latency of a read is that of its request, plus that of each grain. */
  requestMs = (_firstGrain: number) => 100;
  grainMs = 1;
  readonly requests: { readonly firstGrain: number; readonly count: number }[] = [];

  /** Two thirds of the grains from `first` up to `end` have data. */
  constructor(prng: Prng, sizeBytes: number, first = 0, end = sizeBytes / grainBytes) {
    this.sizeBytes = sizeBytes;
    for (let grain = first; grain < end; grain += 1) {
      if (grain % 3 !== 2) this.grains.set(grain, prng.fill(Buffer.alloc(grainBytes)));
    }
  }

  /**
   * Opens the backup on a brick's clock, so that a crash of the brick cancels its pending reads.
   */
  readonly openAt = (platform: Platform): BackupSource => {
    const answer = async (ms: number) => {
      await pauseFor(platform.clock, ms);
      if (this.isAway) throw new StoreError("unreachable", "the repository does not answer");
    };
    const read = async (firstGrain: number, count: number) => {
      this.requests.push({ firstGrain, count });
      await answer(this.requestMs(firstGrain) + count * this.grainMs);
      return Array.from({ length: count }, (_, at) =>
        this.damaged.has(firstGrain + at)
          ? ("damaged" as const)
          : (this.grains.get(firstGrain + at) ?? null),
      );
    };
    const nextData = async (grain: number) => {
      await answer(100);
      return [...this.grains.keys()].find((at) => at >= grain) ?? this.sizeBytes / grainBytes;
    };
    return {
      open: async () => {
        await answer(100);
        return { sizeBytes: this.sizeBytes, read, nextData };
      },
    };
  };

  bytesAt(offsetBytes: number, lengthBytes: number): Buffer {
    const first = Math.floor(offsetBytes / grainBytes);
    const end = Math.ceil((offsetBytes + lengthBytes) / grainBytes);
    const whole = Array.from(
      { length: end - first },
      (_, at) => this.grains.get(first + at) ?? Buffer.alloc(grainBytes),
    );
    return Buffer.concat(whole)
      .subarray(offsetBytes - first * grainBytes)
      .subarray(0, lengthBytes);
  }

  timesAsked(grain: number): number {
    const isIn = ({ firstGrain, count }: { firstGrain: number; count: number }) =>
      grain >= firstGrain && grain < firstGrain + count;
    return this.requests.filter(isIn).length;
  }
}
