import { z } from "zod";
import type { Calls } from "../../brick/rpc/calls.ts";
import { messageType } from "../../brick/rpc/message-types.ts";
import type { BrickNumber } from "../../brick/sizes.ts";
import { slotCount, type TrafficMeter } from "./traffic.ts";

/** Asks a brick what hosts do there, for the dashboard; sent as JSON. */

const activityTimeoutMs = 1500;
/** Most pairs of host and volume that one brick reports. */
const connectedMax = 8192;

const amount = z.number().min(0);

const sums = z.object({
  readBytes: amount,
  writeBytes: amount,
  reads: amount,
  writes: amount,
  busyMs: amount,
});

const activitySchema = z.object({
  /** Volumes that were used in the last tick. */
  traffic: z.array(z.tuple([z.string().max(32), sums])),
  /** Hosts that are logged in here, and the volumes that each uses. */
  hosts: z.array(
    z.object({
      name: z.string().max(255),
      alias: z.string().max(255),
      volumes: z.array(z.string().max(32)).max(connectedMax),
    }),
  ),
});
export type BrickActivity = z.infer<typeof activitySchema>;

const slots = z.array(amount).length(slotCount);
const historySchema = z.object({
  slot: z.int(),
  readBytes: slots,
  writeBytes: slots,
  commands: slots,
  busyMs: slots,
});
export type BrickHistory = z.infer<typeof historySchema>;

const historyRequest = z.object({ volume: z.string().max(32).nullable() });

export interface ActivitySources {
  readonly meter: TrafficMeter;
  /** Hosts that are logged in at this brick's portal. */
  hosts(): BrickActivity["hosts"];
}

export function serveActivity(calls: Calls, { meter, hosts }: ActivitySources): void {
  calls.serve(messageType.brickActivity, (_from, _body, reply) => {
    let left = connectedMax;
    const connected = hosts().flatMap(({ name, alias, volumes }) => {
      const some = volumes.slice(0, left);
      left -= some.length;
      return some.length === 0 ? [] : [{ name, alias, volumes: some }];
    });
    reply([Buffer.from(JSON.stringify({ traffic: [...meter.now()], hosts: connected }))]);
  });
  calls.serve(messageType.trafficHistory, (_from, body, reply) => {
    const request = parsed(historyRequest, body);
    if (request !== null) reply([Buffer.from(JSON.stringify(meter.history(request.volume)))]);
  });
}

/** Resolves to null if the brick does not answer. */
export function askActivity(calls: Calls, brick: BrickNumber): Promise<BrickActivity | null> {
  return ask(calls, brick, messageType.brickActivity, {}, activitySchema);
}

/** `volume` is a uuid, or null for all. Resolves to null if the brick does not answer. */
export function askHistory(
  calls: Calls,
  brick: BrickNumber,
  volume: string | null,
): Promise<BrickHistory | null> {
  return ask(calls, brick, messageType.trafficHistory, { volume }, historySchema);
}

function ask<T>(
  calls: Calls,
  brick: BrickNumber,
  type: typeof messageType.brickActivity | typeof messageType.trafficHistory,
  request: object,
  schema: z.ZodType<T>,
): Promise<T | null> {
  const body = [Buffer.from(JSON.stringify(request))];
  return new Promise((resolve) => {
    calls.call(brick, type, body, activityTimeoutMs, (reply) => {
      resolve(reply.ok ? parsed(schema, reply.body) : null);
    });
  });
}

function parsed<T>(schema: z.ZodType<T>, body: Buffer): T | null {
  try {
    return schema.safeParse(JSON.parse(body.toString("utf8"))).data ?? null;
  } catch {
    return null;
  }
}
