import { z } from "zod";
import { json, message } from "../../brick/rpc/message.ts";
import { flowRow } from "./flows.ts";
import { periods, resolutions } from "./steps.ts";

/** So many flows fit into a message with the longest names. */
export const sentFlowsMax = 2048;
const stepCountMax = resolutions.month.keptCount;

const trafficQuery = z.object({
  /** A volume's uuid, or null for all volumes. */
  volume: z.string().max(32).nullable(),
  /** Only what volumes of this project did while they belonged to it. */
  project: z.string().max(255).optional(),
  /** Without it, the answer is that of the last sampling interval. */
  span: z
    .object({
      period: z.enum(periods),
      firstStep: z.int(),
      stepCount: z.int().min(1).max(stepCountMax),
    })
    .optional(),
  wantsFlows: z.boolean().optional(),
});
export type TrafficQuery = z.infer<typeof trafficQuery>;

const steps = z.array(z.number().min(0)).max(stepCountMax);

const trafficAnswer = z.object({
  /** The last step of the span. Each list has one total for each step. */
  slot: z.int(),
  readBytes: steps,
  writeBytes: steps,
  commands: steps,
  busyMs: steps,
  /**
   * The totals of the whole span, if wanted. Absent if the answer does not count: the brick is
   * still loading its history, or runs 1.0.0-rc.1, which ignores the span.
   */
  flows: z.array(flowRow).max(sentFlowsMax).optional(),
});
export type TrafficAnswer = z.infer<typeof trafficAnswer>;

/** Asks for the traffic that a brick has served, now or in the past. */
export const trafficHistoryMessage = message({
  type: 8,
  level: 1,
  request: json(trafficQuery),
  reply: json(trafficAnswer),
  timeoutMs: 1500,
});
