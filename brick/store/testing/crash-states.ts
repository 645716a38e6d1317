import type { Prng } from "../../platform/prng.ts";
import { checkpointKvKey } from "../index/store-keys.ts";
import { type DiskImage, type TraceEvent, TracePlatform } from "./trace-disk.ts";

/**
 * Generates every disk state that a power cut could leave of a recorded run. Power is cut after
 * each disk operation of the trace, with many choices of which unflushed sectors reached the
 * medium. Each state is opened and verified, and then loses power again during or right after
 * recovery.
 */

/** A model of what the code under test was asked and has acknowledged, up to a point in a trace. */
export interface Story {
  /** Updates the model with the next trace event: a disk operation or a marker set by the test. */
  note(event: TraceEvent): void;
  /**
   * Opens the crashed disk; throws if that fails or data is lost or invented. `isWhole` means that
   * no write arrived partly, so no torn tail may be reported.
   */
  recover(platform: TracePlatform, what: string, isWhole?: boolean): Promise<Recovered>;
}

export interface Recovered {
  /** The model of expected contents, continuing from this recovery. */
  readonly story: Story;
  /** Does some work on the recovered store. */
  work(prng: Prng): Promise<void>;
}

export interface Recording {
  /** The medium before the first event. */
  readonly before: DiskImage;
  readonly trace: readonly TraceEvent[];
  readonly story: Story;
  /** Power cuts begin after this many events. */
  readonly fromEvent?: number;
}

export interface CrashOptions {
  /** The most disk states to open for each power cut. */
  readonly statesPerCut: number;
  /** The share of possible power cuts that are simulated. */
  readonly cutShare: number;
  /** The share of recovered stores that get more writes and then a second power cut. */
  readonly workShare: number;
}

/** How many disk states were tested, by the kind of operation that preceded the power cut. */
export type StateCounts = Map<string, number>;

export async function exploreCrashes(
  { before, trace, story, fromEvent = 0 }: Recording,
  options: CrashOptions,
  { prng, counts, name }: { prng: Prng; counts: StateCounts; name: string },
): Promise<void> {
  const image = before.copy();
  for (const [at, event] of trace.entries()) {
    image.note(event);
    story.note(event);
    if (event.type === "mark" || at < fromEvent || !prng.chance(options.cutShare)) continue;
    const kind = kindOf(event);
    let number = 0;
    for (const arrived of arrivals(prng, image, options.statesPerCut)) {
      const what = `${name}, cut after operation ${at} (${kind}), choice ${number}`;
      number += 1;
      const isWhole = arrived.every((flag) => flag === 0);
      const left = image.afterPowerCut((unit) => arrived[unit] === 1);
      await exploreState({ left, kind, what, isWhole }, story, {
        prng,
        counts,
        isBusy: prng.chance(options.workShare),
      });
    }
  }
}

async function exploreState(
  { left, kind, what, isWhole }: { left: DiskImage; kind: string; what: string; isWhole: boolean },
  story: Story,
  { prng, counts, isBusy }: { prng: Prng; counts: StateCounts; isBusy: boolean },
): Promise<void> {
  const platform = new TracePlatform(left);
  const recovered = await story.recover(platform, what, isWhole);
  count(counts, kind);
  if (isBusy) {
    await recovered.work(prng);
    // Then the power fails again, possibly during the recovery.
    const stopAt = prng.between(0, platform.events.length);
    await cutAgain(
      platform,
      left,
      recovered.story,
      { stopAt, arrives: prng.pick([0, 1, 0.5]), prng },
      what,
    );
    count(counts, "second cut, in recovery or later work");
    return;
  }
  const stopAt = platform.events.length;
  await cutAgain(platform, left, recovered.story, { stopAt, arrives: 0, prng }, what);
  count(counts, "second cut, right after recovery");
}

async function cutAgain(
  platform: TracePlatform,
  before: DiskImage,
  story: Story,
  { stopAt, arrives, prng }: { stopAt: number; arrives: number; prng: Prng },
  what: string,
): Promise<void> {
  const image = before.copy();
  for (const event of platform.events.slice(0, stopAt)) {
    image.note(event);
    story.note(event);
  }
  const left = image.afterPowerCut(() => prng.chance(arrives));
  await story.recover(new TracePlatform(left), `${what}; again at ${stopAt}, share ${arrives}`);
}

/**
 * Chooses which unflushed units (sectors, name changes, index batches) survive a power cut. With
 * few units, tries all combinations; otherwise none, all, prefixes, suffixes, whole operations and
 * random sectors. No choice is repeated.
 */
function* arrivals(prng: Prng, image: DiskImage, countMax: number): Iterable<Uint8Array> {
  const units = image.unitCount;
  if (units <= unitsExhaustedMax && 2 ** units <= countMax) {
    for (let bits = 0; bits < 2 ** units; bits += 1) {
      yield Uint8Array.from({ length: units }, (_, unit) => (bits >> unit) & 1);
    }
    return;
  }
  const seen = new Set<string>();
  for (let attempt = 0; attempt < 2 * countMax && seen.size < countMax; attempt += 1) {
    const arrived = chooseUnits(prng, image, attempt);
    const name = arrived.join("");
    if (seen.has(name)) continue;
    seen.add(name);
    yield arrived;
  }
}

const unitsExhaustedMax = 16;
const chances = [0.5, 0.9, 0.1, 0.5, 0.98];

function chooseUnits(prng: Prng, image: DiskImage, attempt: number): Uint8Array {
  const units = image.unitCount;
  const where = prng.between(0, units);
  if (attempt === 0) return new Uint8Array(units);
  if (attempt === 1) return new Uint8Array(units).fill(1);
  if (attempt % 8 === 2) return new Uint8Array(units).fill(1, 0, where);
  if (attempt % 8 === 3) return new Uint8Array(units).fill(1, where);
  const chance = chances[attempt % chances.length]!;
  if (attempt % 8 === 4) {
    const arrived = image.unitsByEvent.map((count) =>
      new Uint8Array(count).fill(Number(prng.chance(chance))),
    );
    return Uint8Array.from(arrived.flatMap((some) => [...some]));
  }
  return Uint8Array.from({ length: units }, () => Number(prng.chance(chance)));
}

function count(counts: StateCounts, kind: string): void {
  counts.set(kind, (counts.get(kind) ?? 0) + 1);
}

/** The operation that the power was cut after, with the kind of file. */
function kindOf(event: TraceEvent): string {
  if (event.type === "mark") return "mark";
  if (event.type === "kv") {
    const isCheckpoint = event.batch.some(({ key }) => key.equals(checkpointKvKey));
    return isCheckpoint ? "index checkpoint" : "index rows of recycled segments";
  }
  if (event.type === "syncFolder") return `folder "${event.folder}" flush`;
  const area = areas.find(([pattern]) => pattern.test(event.path))?.[1] ?? event.path;
  if (event.type === "sync") return `${area} flush`;
  if (event.type !== "write") return `${area} ${event.type}`;
  return `${area} ${event.bytes.every((byte) => byte === 0) ? "write of zeros" : "write"}`;
}

const areas: readonly (readonly [RegExp, string])[] = [
  [/^log\/segment-/, "segment"],
  [/^log\/slots-/, "slots"],
  [/^superblock-/, "superblock"],
  [/\/log-\d+$/, "raft log"],
  [/\/state-[ab]$/, "raft state"],
  [/\/tail$/, "raft tail"],
  [/\/snapshot[.-]/, "raft snapshot"],
];

/** Counts the writes and flushes of a trace. */
export function writesOf(trace: readonly TraceEvent[]): { writes: number; flushes: number } {
  let writes = 0;
  let flushes = 0;
  for (const event of trace) {
    if (event.type === "sync" || event.type === "syncFolder") flushes += 1;
    else if (event.type !== "mark") writes += 1;
  }
  return { writes, flushes };
}

export function settle(): Promise<void> {
  return new Promise((resolve) => setImmediate(() => setImmediate(resolve)));
}
