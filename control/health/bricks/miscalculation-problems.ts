import { bricksText } from "../../state/counted-text.ts";
import type { Finding, HealthInput } from "../health-input.ts";

/**
 * Bricks that compact a grain verify the same old chunks, so they must arrive at the same new one.
 * If they do not, the memory or the processor of one of them is faulty.
 */
export function miscalculationProblems({ stats }: HealthInput): Finding[] {
  const reported = [...stats.values()].flatMap(({ disagreeingBricks = [] }) => disagreeingBricks);
  const bricks = [...new Set(reported)].sort((a, b) => a - b);
  if (bricks.length === 0) return [];
  return [
    {
      code: "chunks_differ",
      concerns: { bricks },
      subject: bricksText(bricks),
      what: `${bricksText(bricks)} have made different chunks from the same data in the last day`,
      sinceMs: 0,
      doing: "END has discarded those chunks, and kept the data as they were",
      advice: "test the memory of their machines one after another, as with `memtest86+`",
    },
  ];
}
