import { z } from "zod";
import {
  lostBranchesMax,
  lostGenerationsMax,
  lostRangesMax,
} from "../../brick/cluster/loss-records.ts";

const counter = z.int().min(0);
const lostBytes = z.object({
  bytes: counter,
  ranges: z
    .array(z.tuple([counter, counter]).readonly())
    .max(lostRangesMax)
    .readonly(),
});
const branchLoss = z.object({
  branch: counter,
  present: lostBytes,
  past: lostBytes,
  generations: z.array(counter).max(lostGenerationsMax).readonly(),
  isInJournal: z.boolean(),
});

/** Commands about lost data (brick/cluster/loss-records.ts). */
export const lossCommands = [
  /** A chunk may be lost: every shard is to be audited. */
  z.object({ type: z.literal("beginAudit") }),
  /** The result of a primary's audit. `loss` is null if nothing is lost. */
  z.object({
    type: z.literal("noteAudit"),
    shard: counter,
    view: counter,
    round: counter,
    loss: z
      .object({
        chunks: counter,
        branches: z.array(branchLoss).max(lostBranchesMax).readonly(),
        isPartial: z.boolean(),
      })
      .nullable(),
  }),
  /** Restarts an unrecoverable shard empty, once no volume uses it. */
  z.object({ type: z.literal("restartShard"), shard: counter }),
] as const;
