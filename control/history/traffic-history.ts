import { z } from "zod";
import type { Platform } from "../../brick/platform/platform.ts";
import { busiest, type Flow, FlowTable, flowIn, flowRow, rowOf } from "./flows.ts";
import { HistoryFile } from "./history-file.ts";
import { type Period, resolutions, type Span } from "./steps.ts";
import { addTo, type Sums } from "./traffic-meter.ts";

/**
 * The traffic that this brick has served, in three resolutions. Each finished minute is added to
 * the open step of the two coarser ones. Only finished steps are stored, so a start fills the open
 * ones again from the minutes: a power cut loses the same minute in all three.
 *
 * Each resolution keeps a number of steps, whatever their dates. So a clock that jumps ahead erases
 * nothing, and an idle brick stores nothing.
 */

/** A step has this many flows at most, in 28 bytes each: 12 MB of memory for all steps. */
export const stepFlowsMax = 512;
const columnCount = 5;

export const stepRecord = z.object({
  /** The step's start, divided by its length. */
  step: z.int(),
  /** Minutes are numbered as they end. This is the number of the newest one in the step. */
  sequence: z.int().min(0),
  flows: z.array(flowRow).max(stepFlowsMax),
});
type StepRecord = z.infer<typeof stepRecord>;

/** Takes a flow's totals in one step. `sums` is valid only during the call. */
type Visit = (flow: Flow, sums: Readonly<Sums>) => void;

interface OpenStep {
  readonly step: number;
  sequence: number;
  totals: Map<Flow, Sums>;
}

class FinishedStep {
  readonly step: number;
  readonly sequence: number;
  readonly flows: readonly Flow[];
  readonly #numbers: Float32Array;

  constructor({ step, sequence, totals }: OpenStep) {
    const kept = busiest(totals, stepFlowsMax);
    this.step = step;
    this.sequence = sequence;
    this.flows = [...kept.keys()];
    this.#numbers = new Float32Array(kept.size * columnCount);
    for (const [at, it] of [...kept.values()].entries()) {
      const numbers = [it.readBytes, it.writeBytes, it.reads, it.writes, it.busyMs];
      this.#numbers.set(numbers, at * columnCount);
    }
  }

  visit(visit: Visit): void {
    const numbers = this.#numbers;
    let at = 0;
    for (const flow of this.flows) {
      visit(flow, {
        readBytes: numbers[at++]!,
        writeBytes: numbers[at++]!,
        reads: numbers[at++]!,
        writes: numbers[at++]!,
        busyMs: numbers[at++]!,
      });
    }
  }

  record(): StepRecord {
    const flows: StepRecord["flows"] = [];
    this.visit((flow, sums) => flows.push(rowOf([flow, sums])));
    return { step: this.step, sequence: this.sequence, flows };
  }
}

/** The steps of one resolution. */
class Steps {
  readonly period: Period;
  readonly file: HistoryFile<StepRecord>;
  /** Oldest first. A restart within a minute leaves two parts of it. */
  finished: readonly FinishedStep[] = [];
  open: OpenStep | null = null;
  #unsavedCount = 0;

  constructor(platform: Platform, period: Period) {
    this.period = period;
    this.file = new HistoryFile(platform, `traffic-${period}`, stepRecord);
  }

  get sequence(): number {
    return this.finished.at(-1)?.sequence ?? 0;
  }

  stepOfMinute(minute: number): number {
    return Math.floor((minute * resolutions.hour.stepMs) / resolutions[this.period].stepMs);
  }

  keep(step: FinishedStep): void {
    this.finished = [...this.finished, step].slice(-resolutions[this.period].keptCount);
  }

  finish(): FinishedStep {
    const step = new FinishedStep(this.open!);
    this.open = null;
    this.keep(step);
    this.#unsavedCount += 1;
    return step;
  }

  addMinute(minute: FinishedStep): void {
    const step = this.stepOfMinute(minute.step);
    if (this.open !== null && this.open.step !== step) this.finish();
    const open = (this.open ??= { step, sequence: 0, totals: new Map() });
    open.sequence = minute.sequence;
    minute.visit((flow, sums) => addTo(open.totals, flow, sums));
  }

  async save(): Promise<void> {
    const count = this.#unsavedCount;
    if (count === 0) return;
    await this.file.save(this.finished, Math.min(count, this.finished.length), (it) => it.record());
    this.#unsavedCount -= count;
  }
}

export class TrafficHistory {
  readonly #table = new FlowTable();
  readonly #minutes: Steps;
  readonly #coarser: readonly Steps[];
  readonly #all: readonly Steps[];

  constructor(platform: Platform) {
    this.#minutes = new Steps(platform, "hour");
    this.#coarser = [new Steps(platform, "day"), new Steps(platform, "month")];
    this.#all = [this.#minutes, ...this.#coarser];
  }

  /** Must have ended before `add` is called. */
  async load(): Promise<void> {
    for (const steps of this.#all) {
      await steps.file.load(({ step, sequence, flows }) => {
        // A file also has steps that are no longer kept. Their flows must not fill the table.
        this.#pruneTable();
        const totals = new Map<Flow, Sums>();
        for (const [flow, sums] of flows.map(flowIn)) addTo(totals, this.#table.shared(flow), sums);
        steps.keep(new FinishedStep({ step, sequence, totals }));
      });
    }
    for (const steps of this.#coarser) {
      const missing = this.#minutes.finished.filter(({ sequence }) => sequence > steps.sequence);
      for (const minute of missing) steps.addMinute(minute);
    }
  }

  /** Adds what was measured from `sinceMs` until `nowMs`. Returns whether a minute has ended. */
  add(sinceMs: number, nowMs: number, flows: readonly (readonly [Flow, Sums])[]): boolean {
    const minutes = this.#minutes;
    const minuteOf = (ms: number) => Math.floor(ms / resolutions.hour.stepMs);
    for (const [flow, sums] of flows) {
      minutes.open ??= {
        step: minuteOf(sinceMs),
        sequence: Math.max(...this.#all.map(({ sequence }) => sequence)) + 1,
        totals: new Map(),
      };
      addTo(minutes.open.totals, this.#table.shared(flow), sums);
    }
    return minutes.open?.step !== minuteOf(nowMs) && this.endMinute();
  }

  /** Returns false if the minute had no traffic. */
  endMinute(): boolean {
    if (this.#minutes.open === null) return false;
    const minute = this.#minutes.finish();
    for (const steps of this.#coarser) steps.addMinute(minute);
    this.#pruneTable();
    return true;
  }

  /** Rejects with a DiskError. What was not stored is tried again by the next call. */
  async save(): Promise<void> {
    for (const steps of this.#all) await steps.save();
  }

  /** Visits the flows of each step in the span. `visitorOf` gets the step's place in the span. */
  visit({ period, firstStep, stepCount }: Span, visitorOf: (at: number) => Visit): void {
    const steps = this.#all.find((it) => it.period === period)!;
    const visitorAt = (step: number) =>
      step >= firstStep && step < firstStep + stepCount ? visitorOf(step - firstStep) : null;
    for (const finished of steps.finished) {
      const visit = visitorAt(finished.step);
      if (visit !== null) finished.visit(visit);
    }
    for (const { open, period } of new Set([steps, this.#minutes])) {
      if (open === null) continue;
      const visit = visitorAt(period === "hour" ? steps.stepOfMinute(open.step) : open.step);
      for (const [flow, sums] of open.totals) visit?.(flow, sums);
    }
  }

  #pruneTable(): void {
    if (!this.#table.isFull) return;
    const used = new Set<Flow>();
    for (const { finished, open } of this.#all) {
      for (const { flows } of finished) for (const flow of flows) used.add(flow);
      for (const flow of open?.totals.keys() ?? []) used.add(flow);
    }
    this.#table.keepOnly(used);
  }
}
