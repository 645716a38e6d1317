import { MiB } from "../../sizes.ts";
import { pageRecordsDefault } from "../walk/map-walk.ts";

export interface GcOptions {
  /** A brick requests GC epochs once this fraction of its capacity is overwritten or unmapped. */
  readonly garbageShare: number;
  /** A brick requests GC for any amount of garbage this long after its last request. */
  readonly idleMs: number;
  /** The segment cleaner's read rate limit on a brick at rest. It has none if the log is short. */
  readonly cleaningBytesPerSecond: number;
  /** Map records per step of marking, and index entries per step of sweeping. */
  readonly markPageRecords: number;
  readonly sweepStepChunks: number;
  readonly pauseMs: number;
}

export const gcOptionsDefault: GcOptions = {
  garbageShare: 1 / 64,
  idleMs: 3_600_000,
  cleaningBytesPerSecond: 32 * MiB,
  markPageRecords: pageRecordsDefault,
  sweepStepChunks: 1000,
  pauseMs: 2,
};
