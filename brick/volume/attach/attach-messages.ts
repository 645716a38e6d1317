import { z } from "zod";
import { json, message } from "../../rpc/message.ts";

/** The messages by which bricks agree on a volume's attachment, snapshots and SCSI state. */

const uuid = z.string().regex(/^[0-9a-f]{32}$/);
const counter = z.int().min(0);

/** The longest that a snapshot may delay replies to hosts. Some hosts fail a path after 5 s. */
export const holdMsMax = 4000;
/** A step of a snapshot times out this long after its `holdMs`. */
export const stepMarginMs = 100;

export const cutSteps = ["hold", "cut", "confirm"] as const;
export type CutStep = (typeof cutSteps)[number];

const cutRequest = z.object({
  step: z.enum(cutSteps),
  uuid,
  epoch: counter,
  /** Identifies the snapshot attempt: each one starts a new generation (volume version). */
  generation: z.uint32(),
  /** How long the gateway may delay its answers to hosts. */
  holdMs: counter.max(holdMsMax),
});

/** Asks a volume's gateway to carry out one step of a snapshot. True if it is done. */
export const volumeCutMessage = message({
  type: 61,
  level: 1,
  timeoutMs: holdMsMax + stepMarginMs,
  request: json(cutRequest),
  reply: json(z.boolean()),
});

/** Asks an attachment's holder to hand it to another brick. The state shows the result. */
export const volumeMoveMessage = message({
  type: 56,
  level: 1,
  request: json(z.object({ uuid, epoch: counter, to: counter.max(65_535) })),
});

/** Asks whether a brick has applied a LUN's new state, and drained the aborted commands. */
export const unitSettleMessage = message({
  type: 57,
  level: 1,
  timeoutMs: 500,
  request: json(z.object({ uuid, unitVersion: counter })),
  reply: json(z.boolean()),
});
