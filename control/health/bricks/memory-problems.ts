import { memoryBytesFor, memoryBytesMax } from "../../../brick/memory/memory-budget.ts";
import { MiB } from "../../../brick/sizes.ts";
import type { Finding, HealthInput } from "../health-input.ts";

/** Reports bricks whose index has outgrown their memory budget. */
export function memoryProblems({ stats }: HealthInput): Finding[] {
  const text = (bytes: number) => `${Math.ceil(Math.min(bytes, memoryBytesMax) / MiB)}MiB`;
  return [...stats].flatMap(([number, brick]): Finding[] => {
    const { memoryBytes, chunkCount, chunkBytes, capacityBytes } = brick;
    const neededBytes = memoryBytesFor(chunkCount);
    if (memoryBytes === 0 || memoryBytes >= neededBytes) return [];
    const fullBytes = memoryBytesFor(chunkCount * Math.max(1, capacityBytes / chunkBytes));
    const later = fullBytes > neededBytes ? `; once full, it will need ${text(fullBytes)}` : "";
    return [
      {
        code: "memory_small",
        subject: `brick ${number}`,
        what: `brick ${number} stores too many chunks for its memory budget of ${text(memoryBytes)}`,
        sinceMs: 0,
        doing: "it keeps its index's filters in memory all the same, so it may exceed its budget",
        advice: `restart it with \`--memory ${text(neededBytes)}\` or more${later}`,
      },
    ];
  });
}
