import { MiB } from "../../sizes.ts";

/** The most that hosts may ask for in a second (QoS). An absent member sets no limit. */
export interface IoLimits {
  readonly iops?: number | undefined;
  readonly bytesPerSecond?: number | undefined;
}

/** The lowest limits. At these, all that one session may have in flight passes within 10 s. */
export const iopsMin = 100;
export const bytesPerSecondMin = 8 * MiB;

/** The field `limits` of a volume, which is absent if there are none. 0 stands for no limit. */
export function limited({ iops, bytesPerSecond }: IoLimits = {}): { limits?: IoLimits } {
  const limits = { ...(iops && { iops }), ...(bytesPerSecond && { bytesPerSecond }) };
  return iops || bytesPerSecond ? { limits } : {};
}
