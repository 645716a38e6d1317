import { MiB } from "../../sizes.ts";

export interface GcOptions {
  /** A brick asks for epochs when this share of its capacity was overwritten or unmapped. */
  readonly releasedShare: number;
  /** It also does so when anything was, and this much time has passed since it last asked. */
  readonly idleMs: number;
  /** The cleaning of segments reads at most this much while most of the space is free. */
  readonly cleaningBytesPerSecond: number;
  /** The same when the log is nearly used up. The limit rises from one to the other. */
  readonly cleaningUrgentBytesPerSecond: number;
  /** Map records, or chunks of the index, for one step of marking or sweeping. */
  readonly markPageRecords: number;
  readonly sweepStepChunks: number;
  readonly pauseMs: number;
}

export const gcOptionsDefault: GcOptions = {
  releasedShare: 1 / 64,
  idleMs: 3_600_000,
  cleaningBytesPerSecond: 32 * MiB,
  cleaningUrgentBytesPerSecond: 256 * MiB,
  markPageRecords: 256,
  sweepStepChunks: 512,
  pauseMs: 2,
};
