import type { Segment } from "../../log/segment.ts";
import { runBytes, type Slot, slotBytes } from "../../log/slot-table.ts";
import { type Clock, DiskError } from "../../platform/platform.ts";
import { ShortTurns } from "../../platform/short-turns.ts";
import {
  type CheckedSlot,
  checkSlots,
  type SlotReaderDeps,
  slotsFrom,
} from "../slots/slot-reader.ts";
import type { Scrub } from "./scrub.ts";
import type { CleaningStep, SegmentCleaner } from "./segment-cleaner.ts";

/** A segment with a damaged chunk is tried again after this long, or once that chunk is gone. */
const retryMs = 600_000;
const origin = { branch: 0, grain: 0, firstSector: 0, sequence: 0 };

interface EvacuatorDeps extends SlotReaderDeps {
  readonly clock: Clock;
  readonly cleaner: SegmentCleaner;
  readonly scrub: Scrub;
  /** Resolves when the dropped slots are free, or checkpoints are postponed. */
  checkpoint(): Promise<void>;
}

/**
 * Free slots are of no use to small chunks. So when the log runs short, the chunks of the emptiest
 * segment of slots move into the free slots of others, and the log gets that segment.
 */
export class SlotEvacuator {
  readonly #deps: EvacuatorDeps;
  readonly #turns: ShortTurns;
  readonly #stuck = new Map<number, { slot: Slot; untilMs: number }>();
  #segment: Segment | null = null;

  constructor(deps: EvacuatorDeps) {
    this.#deps = deps;
    this.#turns = new ShortTurns(deps.clock);
  }

  get isBusy(): boolean {
    return this.#segment !== null;
  }

  /** Chooses the segment that the next steps empty, if there is one. */
  begin(): void {
    const { clock, segments } = this.#deps;
    for (const [number, { slot, untilMs }] of this.#stuck) {
      if (!segments.slots.isNamed(slot) || clock.nowMs() >= untilMs) this.#stuck.delete(number);
    }
    this.#choose(segments.slots.emptiest(({ number }) => !this.#stuck.has(number)));
  }

  /** Moves the chunks of one run, or closes the empty segment. Only one step at a time. */
  async step(): Promise<CleaningStep> {
    const { segments, checkpoint } = this.#deps;
    const segment = this.#segment!;
    const step = { readBytes: 0, copiedBytes: 0, isSegmentEmpty: false, isIdle: false };
    const byteAt = segment.namedSlots!.findIndex((bits) => bits !== 0);
    if (byteAt < 0) {
      await checkpoint();
      this.#choose(null);
      segments.slots.closeEmpty(0);
      return { ...step, isSegmentEmpty: segment.state === "closed" };
    }
    const first = { segment: segment.number, offsetBytes: Math.floor(byteAt / 2) * runBytes };
    try {
      const move = (checked: CheckedSlot[]) => this.#move(checked, step);
      await checkSlots(this.#deps, slotsFrom(first), move, this.#turns);
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
      step.isIdle = true;
    }
    if (step.isIdle) this.#choose(null);
    return step;
  }

  async #move(checked: readonly CheckedSlot[], step: CleaningStep): Promise<void> {
    const { clock, cleaner, scrub } = this.#deps;
    step.readBytes = checked.length * slotBytes;
    const damaged = checked.filter(({ entry }) => entry?.damaged !== false);
    if (damaged.length > 0) {
      const { segment, offsetBytes } = damaged[0]!;
      const untilMs = clock.nowMs() + retryMs;
      this.#stuck.set(segment, { slot: { segment, offsetBytes }, untilMs });
      this.#choose(null);
      scrub.suspect(damaged.filter(({ entry }) => entry === null));
      return;
    }
    const copies = checked.map(({ key, bytes, entry, version }) => {
      const chunk = { key, offsetBytes: 0, lengthBytes: slotBytes, origin };
      return cleaner.copy({ chunk, body: bytes, entry: entry!, version });
    });
    step.isIdle = (await Promise.all(copies)).includes(false);
    step.copiedBytes = step.readBytes;
  }

  #choose(segment: Segment | null): void {
    this.#segment = segment;
    this.#deps.segments.slots.setLeaving(segment);
  }
}
