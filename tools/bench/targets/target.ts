import type { Samples } from "./prometheus.ts";

/** An iSCSI target under test: END, or another system to compare it with. */
export interface Target {
  readonly name: string;
  /** One URL for each session. */
  readonly urls: readonly string[];
  pids(): number[];
  /** The metrics of each brick. Empty for targets other than END. */
  scrape(): Promise<Samples[]>;
}
