import { Prng } from "../../brick/platform/prng.ts";
import {
  exploreCrashes,
  type StateCounts,
  writesOf,
} from "../../brick/store/testing/crash-states.ts";
import {
  recordCarried,
  recordOpenCommits,
  recordSlots,
} from "../../brick/store/testing/slot-recording.ts";
import {
  recordSequence,
  recordStore,
  sequences,
  usedStore,
} from "../../brick/store/testing/store-recordings.ts";
import { recordRaft } from "../../control/raft/testing/story.ts";

/** The number of writes in the long workloads of the chunk store and of Raft. */
const storeWrites = 2000;
const raftWrites = 800;
/** The most crash states checked per simulated power loss in a long workload; more are sampled. */
const statesPerCut = 16;
/** The most crash states checked per simulated power loss in a short sequence of operations. */
const statesPerSequenceCut = 3;
const sequenceLengthMax = 3;
const workShare = 0.2;

/** Runs every workload once, then more long ones until `statesMin` crash states are checked. */
export async function crashStates(
  { seed, statesMin }: { seed: number; statesMin: number },
  print: (line: string) => void,
): Promise<void> {
  const prng = new Prng(seed);
  let states = 0;
  for (let round = 0; states < statesMin; round += 1) {
    states += await inStore(prng, `seed ${seed}, round ${round}, store`, print);
    states += await inSlots(prng, `seed ${seed}, round ${round}, slots`, print);
    states += await inRaft(prng, `seed ${seed}, round ${round}, raft`, print);
    if (round === 0) states += await inSequences(prng, `seed ${seed}`, print);
  }
  print(`${states} states: nothing lost, nothing invented`);
}

async function inStore(prng: Prng, name: string, print: (line: string) => void): Promise<number> {
  const recording = await recordStore(prng, storeWrites);
  const { writes, flushes } = writesOf(recording.trace);
  const { recycledSegments, cleanerCopiedBytes, dedupHits } = recording.counters;
  print(
    `${name}: ${writes} writes, ${flushes} flushes, ${dedupHits} dedup hits, ` +
      `${recycledSegments} segments recycled, ${cleanerCopiedBytes} bytes copied by the segment cleaner`,
  );
  const counts: StateCounts = new Map();
  const options = { statesPerCut, cutShare: 1, workShare };
  await exploreCrashes(recording, options, { prng, counts, name });
  print(`  ${recording.story.seen.tornTails} states with a log that ends torn`);
  return printed(counts, print);
}

async function inSlots(prng: Prng, name: string, print: (line: string) => void): Promise<number> {
  print(`${name}:`);
  const counts: StateCounts = new Map();
  const options = { statesPerCut, cutShare: 1, workShare };
  for (const isFlushSlow of [false, true]) {
    await exploreCrashes(await recordSlots(prng, isFlushSlow), options, { prng, counts, name });
  }
  for (const record of [recordOpenCommits, recordCarried]) {
    await exploreCrashes(await record(prng), options, { prng, counts, name });
  }
  return printed(counts, print);
}

async function inRaft(prng: Prng, name: string, print: (line: string) => void): Promise<number> {
  const recording = await recordRaft(prng, raftWrites);
  const { writes, flushes } = writesOf(recording.trace);
  print(`${name}: ${writes} writes, ${flushes} flushes`);
  const counts: StateCounts = new Map();
  const options = { statesPerCut, cutShare: 1, workShare };
  await exploreCrashes(recording, options, { prng, counts, name });
  return printed(counts, print);
}

async function inSequences(
  prng: Prng,
  name: string,
  print: (line: string) => void,
): Promise<number> {
  const used = await usedStore(prng);
  const counts: StateCounts = new Map();
  const options = { statesPerCut: statesPerSequenceCut, cutShare: 1, workShare: 0 };
  let number = 0;
  for (const sequence of sequences(sequenceLengthMax)) {
    const what = `${name}, after use: ${sequence.join(", ")}`;
    const recording = await recordSequence(prng, used, sequence);
    await exploreCrashes(recording, options, { prng, counts, name: what });
    number += 1;
  }
  print(`${name}: ${number} sequences of up to ${sequenceLengthMax} operations`);
  return printed(counts, print);
}

function printed(counts: StateCounts, print: (line: string) => void): number {
  let sum = 0;
  for (const [kind, count] of [...counts].sort()) {
    print(`  ${String(count).padStart(7)} ${kind}`);
    sum += count;
  }
  return sum;
}
