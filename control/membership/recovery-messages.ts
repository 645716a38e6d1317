import { z } from "zod";
import { shardsMax } from "../../brick/cluster/cluster-state.ts";
import type { MergePlan, ReplicaReport } from "../../brick/map/replica/merge-plan.ts";
import { json, message } from "../../brick/rpc/message.ts";
import { brickNumber, counter } from "../state/command-row.ts";

/** What the Raft leader asks of a shard's replicas when none of them is complete. */

const starts = z.array(z.object({ view: counter, lastOp: counter }));

const report: z.ZodType<ReplicaReport> = z.object({
  brick: brickNumber,
  promised: counter,
  accepted: counter,
  baseOp: counter,
  overlays: z.array(z.object({ incarnation: counter, fromOp: counter, toOp: counter })),
  commitOp: counter,
  lastOp: counter,
  pendingFrom: counter,
  damaged: z.boolean(),
  lostToOp: counter.exactOptional(),
  windows: z.string(),
  starts,
  noSpace: z.boolean().exactOptional(),
  // A field that the schema lacked would be dropped silently, even an optional one.
} satisfies Record<keyof ReplicaReport, z.ZodType>);

const kind = z.enum(["overlay", "entries"]);
const plan: z.ZodType<MergePlan> = z.object({
  leader: brickNumber,
  endOp: counter,
  steps: z.array(z.object({ kind, from: brickNumber, firstOp: counter, lastOp: counter })),
  windows: z.string(),
  windowsOp: counter,
  accepted: counter,
  starts,
} satisfies Record<keyof MergePlan, z.ZodType>);

/** The shard, and the view that will begin with the merged log. */
const nextView = z.object({ shard: counter.lt(shardsMax), view: z.uint32() });

/** Asks a replica to ignore older views, and to report what it holds. Null if it cannot. */
export const shardReportMessage = message({
  type: 4,
  level: 1,
  timeoutMs: 3000,
  request: json(nextView),
  reply: json(z.object({ report: report.nullable() })),
});

/** Asks one replica to merge the reported logs. A retry does not restart the merge. */
export const shardMergeMessage = message({
  type: 5,
  level: 1,
  timeoutMs: 3000,
  request: json(nextView.extend({ plan })),
  reply: json(z.boolean()),
});
