import { StoreError } from "../../../brick/backup/store/backup-store.ts";
import type { Host } from "../../../brick/host/host.ts";
import { pauseFor } from "../../../brick/host/pause.ts";
import type { Prng } from "../../../brick/host/prng.ts";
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
  readonly grains: readonly (Buffer | null)[];
  isAway = false;
  /** The latency per grain, on top of 100 ms per request. */
  grainMs = 1;
  readonly requests: { readonly firstGrain: number; readonly count: number }[] = [];

  /** Two thirds of the grains from `first` up to `end` have data. */
  constructor(prng: Prng, sizeBytes: number, first = 0, end = sizeBytes / grainBytes) {
    this.sizeBytes = sizeBytes;
    this.grains = Array.from({ length: sizeBytes / grainBytes }, (_, grain) =>
      grain < first || grain >= end || grain % 3 === 2 ? null : prng.fill(Buffer.alloc(grainBytes)),
    );
  }

  /**
   * Opens the backup on a brick's clock, so that a crash of the brick cancels its pending reads.
   */
  readonly openAt = (host: Host): BackupSource => {
    const answer = async (ms: number) => {
      await pauseFor(host.clock, ms);
      if (this.isAway) throw new StoreError("unreachable", "the repository does not answer");
    };
    const read = async (firstGrain: number, count: number) => {
      this.requests.push({ firstGrain, count });
      await answer(100 + count * this.grainMs);
      return this.grains.slice(firstGrain, firstGrain + count);
    };
    return {
      open: async () => {
        await answer(100);
        return { sizeBytes: this.sizeBytes, read };
      },
    };
  };

  bytesAt(offsetBytes: number, lengthBytes: number): Buffer {
    const first = Math.floor(offsetBytes / grainBytes);
    const end = Math.ceil((offsetBytes + lengthBytes) / grainBytes);
    const whole = this.grains.slice(first, end).map((grain) => grain ?? Buffer.alloc(grainBytes));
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
