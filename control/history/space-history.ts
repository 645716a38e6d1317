import { z } from "zod";
import type { Platform } from "../../brick/platform/platform.ts";
import { HistoryFile } from "./history-file.ts";
import { dayMs } from "./steps.ts";

/** The least and the most space that this brick used on each of the last days, for the forecast. */

const keptDaysMax = 32;
const bytes = z.number().min(0);

/** Each row is a day since 1970 in UTC, with its lowest and its highest used bytes. */
export const usedByDay = z.array(z.tuple([z.int(), bytes, bytes])).max(keptDaysMax);
export type UsedByDay = z.infer<typeof usedByDay>;

const spaceRecord = z.object({ days: usedByDay });

export class SpaceHistory {
  readonly #file: HistoryFile<z.infer<typeof spaceRecord>>;
  /** The day that changed last comes last. */
  days: UsedByDay = [];
  #saved = this.days;

  constructor(platform: Platform) {
    this.#file = new HistoryFile(platform, "space", spaceRecord);
  }

  async load(): Promise<void> {
    await this.#file.load(({ days }) => {
      this.days = days;
    });
    this.#saved = this.days;
  }

  note(wallMs: number, usedBytes: number): void {
    const today = Math.floor(wallMs / dayMs);
    const known = this.days.find(([day]) => day === today);
    const [, low = usedBytes, high = usedBytes] = known ?? [];
    if (known !== undefined && usedBytes >= low && usedBytes <= high) return;
    const row: UsedByDay[number] = [today, Math.min(low, usedBytes), Math.max(high, usedBytes)];
    this.days = [...this.days.filter((it) => it !== known), row].slice(-keptDaysMax);
  }

  /** Rejects with a DiskError. */
  async save(): Promise<void> {
    const { days } = this;
    if (days === this.#saved) return;
    await this.#file.save([days], 1, () => ({ days }));
    this.#saved = days;
  }
}
