/**
 * When a write hangs, the counters say that it does, but not why. So a brick records each rare
 * decision as a trace: a name from this table, and a few facts. `endisk report` includes the recent
 * ones, and tests in the simulator wait for them. No trace belongs on the path of a normal command.
 */
export const traceMeanings = {
  "repair.copying": "A primary has other bricks copy chunks that lack copies.",
  "worker.failed": "A background worker has met an error. Repeats in a row are left out.",
} as const satisfies Record<`${string}.${string}`, string>;

export type TraceName = keyof typeof traceMeanings;

/** Never secrets or user data. Text from outside is allowed: it is shortened and escaped. */
export type TraceFields = Readonly<
  Record<string, string | number | boolean | null | undefined | readonly number[]>
>;

/** Records a decision. It draws no randomness and schedules nothing, so it changes no run. */
export type Trace = (name: TraceName, fields?: TraceFields) => void;
