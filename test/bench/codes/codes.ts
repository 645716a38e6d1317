import type { Command } from "commander";
import { assert } from "../../../brick/assert.ts";
import { ReedSolomon } from "../../../brick/codes/reed-solomon.ts";
import { KiB } from "../../../brick/sizes.ts";
import { table } from "../../../tools/endisk/command-line/table.ts";
import { stripeOf, survivedShare } from "./losses.ts";
import { type ErasureCode, ldpcStaircase, xorParity } from "./xor-codes.ts";

/**
 * vanDisk (section III) weighs the speed of LDPC codes against the guarantee of Reed-Solomon, but
 * gives no figures there. This measures both, and plain XOR parity, for narrow and wide codes.
 */

const shapes = ["2+1", "2+2", "4+1", "4+2", "4+3", "8+4", "16+8", "64+32"];
const makers = {
  "Reed-Solomon": (dataCount, parityCount) => new ReedSolomon(dataCount, parityCount),
  XOR: xorParity,
  LDPC: ldpcStaircase,
} satisfies Record<string, (dataCount: number, parityCount: number) => ErasureCode>;

/** At 4+2, a stripe holds one chunk of 64 KiB. */
const fragmentBytes = 16 * KiB;
const turns = 10;
const turnUs = 8_000;

export function addCodes(bench: Command): void {
  bench
    .command("codes")
    .description("Compare the speed and safety of Reed-Solomon, XOR parity and LDPC-Staircase")
    .action(() => {
      const heads = ["k+m", "code", "encode", "decode", "survives m/2, %", "survives m, %"];
      process.stdout.write(`Speeds are MB of data for each second of CPU time.
Decoding restores m/2 data fragments, rounded up.
"Survives" is the share of the patterns of that many lost fragments that can be decoded.

${table(heads, shapes.flatMap(rowsOf))}\n`);
    });
}

function rowsOf(shape: string): (string | number)[][] {
  const [dataCount, parityCount] = shape.split("+").map(Number) as [number, number];
  const half = Math.ceil(parityCount / 2);
  const trials = Object.entries(makers).map(([name, make]) => {
    const code = make(dataCount, parityCount);
    const stripe = stripeOf(code, dataCount, fragmentBytes);
    const data = stripe.slice(0, dataCount);
    const left = stripe.map((bytes, index) => (index < half ? null : bytes));
    assert(code.restore(left) !== null, `${name} ${shape} cannot decode the timed pattern`);
    const timings = [() => code.parity(data), () => code.restore(left)].map((work) => {
      return { work, calls: 1, bestUs: Number.POSITIVE_INFINITY };
    });
    return { name, code, timings };
  });
  // The codes take turns, so that other load on the machine affects them all equally.
  for (let turn = 0; turn < turns; turn += 1) {
    for (const { timings } of trials) timings.forEach(timeTurn);
  }
  return trials.map(({ name, code, timings }) => {
    const speeds = timings.map(({ bestUs }) => (dataCount * fragmentBytes) / bestUs);
    const percents = [half, parityCount].map((lost) => 100 * survivedShare(code, dataCount, lost));
    return [shape, name, ...[...speeds, ...percents].map(Math.round)];
  });
}

/** Doubles the calls until they fill a turn, and keeps the least CPU time that a call has taken. */
function timeTurn(timing: { work: () => unknown; calls: number; bestUs: number }): void {
  for (; ; timing.calls *= 2) {
    const before = process.cpuUsage();
    for (let call = 0; call < timing.calls; call += 1) timing.work();
    const { user, system } = process.cpuUsage(before);
    if (user + system < turnUs) continue;
    timing.bestUs = Math.min(timing.bestUs, (user + system) / timing.calls);
    return;
  }
}
