import { memoryBytesFor, memoryBytesMax } from "../../../brick/memory/memory-budget.ts";
import { MiB } from "../../../brick/sizes.ts";
import type { BrickStats } from "../../node/brick-stats.ts";
import type { Finding, HealthInput } from "../health-input.ts";

/** A brick may exceed its budget by this factor between two garbage collections. */
const overshootMax = 1.1;
const adviceStepBytes = 256 * MiB;

/** Reports bricks whose index or load has outgrown their memory budget. */
export function memoryProblems({ stats }: HealthInput): Finding[] {
  return [...stats].flatMap(([number, brick]): Finding[] => {
    const found = brick.memoryBytes === 0 ? null : (largeIndex(brick) ?? overshoot(brick));
    if (found === null) return [];
    const subject = `brick ${number}`;
    const what = `${subject} ${found.what} its memory budget of ${text(brick.memoryBytes)}`;
    return [
      { ...found, code: "memory_small", concerns: { bricks: [number] }, subject, what, sinceMs: 0 },
    ];
  });
}

function largeIndex({ memoryBytes, chunkCount, chunkBytes, capacityBytes }: BrickStats) {
  const neededBytes = memoryBytesFor(chunkCount);
  if (memoryBytes >= neededBytes) return null;
  const fullBytes = memoryBytesFor(chunkCount * Math.max(1, capacityBytes / chunkBytes));
  const later = fullBytes > neededBytes ? `; once full, it will need ${text(fullBytes)}` : "";
  return {
    what: "stores too many chunks for",
    doing: "it keeps its index's filters in memory all the same, so it may exceed its budget",
    advice: `restart it with \`--memory ${text(neededBytes)}\` or more${later}`,
  };
}

function overshoot({ memoryBytes, residentBytes }: BrickStats) {
  if (residentBytes <= overshootMax * memoryBytes) return null;
  const neededBytes = Math.ceil(residentBytes / adviceStepBytes) * adviceStepBytes;
  return {
    what: "takes more than",
    doing: "it goes on serving, and returns unused memory once it is idle",
    advice: `serve fewer volumes there, or restart it with \`--memory ${text(neededBytes)}\` or more`,
  };
}

function text(bytes: number): string {
  return `${Math.ceil(Math.min(bytes, memoryBytesMax) / MiB)}MiB`;
}
