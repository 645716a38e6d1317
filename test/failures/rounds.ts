import { table } from "../../tools/endisk/command-line/table.ts";

/** The measurements of one injected failure, as the initiator saw it. */
export interface Round {
  /** The brick that failed and its roles, where a scenario chooses by role. */
  victim?: string;
  /** The longest time that the measuring process itself was stalled. */
  stalledMs: number;
  /** The longest gap between successful commands, or the longest command. */
  pauseMs: number;
  /** The longest I/O pause before a failed brick came back. */
  eventPauseMs: number;
  /** Time from the fault until latency was normal again. Null if that was not measured. */
  slowMs: number | null;
  /** The longest I/O pause that ended after a failed brick came back. Null if none came back. */
  returnPauseMs: number | null;
  /**
   * Time from a brick's restart, or the end of its fault, until it serves. Null if none returned.
   */
  rejoinMs: number | null;
  /** Time from a brick's return until all shards are fully replicated. Null if none returned. */
  wholeMs: number | null;
  /** Counts of responses other than GOOD, by status and sense data. */
  refusals: Record<string, number>;
  /** Broken connections and failed logins. */
  disconnects: number;
  checkedBytes: number;
  /** Descriptions of reads that returned wrong data. */
  violations: string[];
  copied: CopiedBytes;
}

/** Chunk bytes copied between bricks. */
export interface CopiedBytes {
  repair: number;
  rebalance: number;
  settle: number;
}

export interface Promised {
  /** The longest allowed I/O pause. Null if the quorum or all copies of some data are lost. */
  pauseMsMax: number | null;
  /** A stricter limit for the time before the failed brick comes back. */
  eventPauseMsMax?: number;
  /** Latency must be normal again after this time, although the fault lasts. */
  slowMsMax?: number;
  /** The responses that are allowed besides GOOD. */
  refusals: "none" | "retryable";
  /** Whether connections may break, because the portal itself fails. */
  disconnects: boolean;
  /** Whether a brick was declared lost, so that its data is copied. */
  repair: boolean;
}

/** BUSY and TASK SET FULL (SAM-5 §5.3.1): the initiator sends the command again. */
const retryable = /^status (?:8|40)$/;

/** A measurement is discarded if the measuring process stalled for longer than this. */
const stalledMsMax = 500;

export function isDisturbed(round: Round): boolean {
  return round.stalledMs > stalledMsMax && round.violations.length === 0;
}

/** Describes each guarantee that the round violated. */
export function broken(promised: Promised, round: Round): string[] {
  const { pauseMsMax, eventPauseMsMax, slowMsMax, refusals, disconnects, repair } = promised;
  const found = round.violations.map((violation) => `wrong data: ${violation}`);
  for (const [what, ms, msMax] of [
    ["a pause of", round.pauseMs, pauseMsMax],
    ["at the event, a pause of", round.eventPauseMs, eventPauseMsMax],
    ["high latency for", round.slowMs ?? 0, slowMsMax],
  ] as const) {
    if (ms > (msMax ?? Infinity)) found.push(`${what} ${Math.round(ms)} ms; at most ${msMax}`);
  }
  for (const [name, count] of Object.entries(round.refusals)) {
    if (refusals === "retryable" && retryable.test(name)) continue;
    found.push(`${count} commands ended with ${name}`);
  }
  if (!disconnects && round.disconnects > 0) found.push(`${round.disconnects} connections broke`);
  const { repair: repairBytes, rebalance } = round.copied;
  if (!repair && repairBytes + rebalance > 0) {
    found.push(`${repairBytes} bytes of repair and ${rebalance} of rebalance; none is due`);
  }
  if (round.checkedBytes === 0) found.push("nothing was read and checked");
  return found;
}

const roundHeads = [
  "scenario",
  "rounds",
  "pause p50",
  "p99",
  "max ms",
  "at event ms",
  "at return ms",
  "errors",
  "busy",
  "slow for ms",
  "serves after ms",
  "whole after ms",
  "checked MiB",
  "repair",
  "rebalance",
  "settle bytes",
] as const;

/** Summarizes a scenario's measurements as one row of the results table. */
export function roundsRow(name: string, rounds: readonly Round[]): (string | number)[] {
  const pauses = rounds.map((round) => Math.round(round.pauseMs));
  const sum = (of: (round: Round) => number) => rounds.reduce((all, round) => all + of(round), 0);
  const refused = (isRetryable: boolean) =>
    sum(({ refusals }) =>
      Object.entries(refusals)
        .filter(([status]) => retryable.test(status) === isRetryable)
        .reduce((all, [, count]) => all + count, 0),
    );
  return [
    name,
    rounds.length,
    percentile(pauses, 50),
    percentile(pauses, 99),
    percentile(pauses, 100),
    spread(rounds.map((round) => round.eventPauseMs)),
    spread(rounds.map((round) => round.returnPauseMs)),
    refused(false),
    refused(true),
    spread(rounds.map((round) => round.slowMs)),
    spread(rounds.map((round) => round.rejoinMs)),
    spread(rounds.map((round) => round.wholeMs)),
    Math.round(sum((round) => round.checkedBytes) / 2 ** 20),
    sum((round) => round.copied.repair),
    sum((round) => round.copied.rebalance),
    sum((round) => round.copied.settle),
  ];
}

export function roundsTable(rows: readonly (string | number)[][]): string {
  return table(roundHeads, rows);
}

export function percentile(values: readonly number[], percent: number): number {
  const sorted = [...values].sort((a, b) => a - b);
  return sorted[Math.max(0, Math.ceil((sorted.length * percent) / 100) - 1)] ?? 0;
}

/** Formats the values as "median / maximum". */
function spread(values: readonly (number | null)[]): string {
  const known = values.filter((value) => value !== null).map(Math.round);
  return known.length === 0 ? "-" : `${percentile(known, 50)} / ${percentile(known, 100)}`;
}
