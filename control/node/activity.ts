import { z } from "zod";
import type { Calls } from "../../brick/rpc/calls.ts";
import { json, message } from "../../brick/rpc/message.ts";
import type { BrickNumber } from "../../brick/sizes.ts";
import { slotCount, type TrafficMeter } from "./traffic.ts";

/** The calls that fetch a brick's hosts and I/O, for the dashboard and for moving volumes. */

const timeoutMs = 1500;
/** One brick reports at most this many pairs of host and volume. */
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
  /** By volume uuid: the I/O totals of the last sampling interval. Idle volumes are omitted. */
  traffic: z.array(z.tuple([z.string().max(32), sums])),
  /** The hosts that are logged in at this brick, and the volumes that each uses. */
  hosts: z.array(
    z.object({
      name: z.string().max(255),
      alias: z.string().max(255),
      /** The host runs on this brick's machine. */
      isLocal: z.boolean(),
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

/** Asks for a brick's current traffic and hosts. */
export const brickActivityMessage = message({
  type: 7,
  level: 1,
  request: json(z.object({})),
  reply: json(activitySchema),
  timeoutMs,
});

/** Asks for a brick's recent traffic. */
export const trafficHistoryMessage = message({
  type: 8,
  level: 1,
  request: json(z.object({ volume: z.string().max(32).nullable() })),
  reply: json(historySchema),
  timeoutMs,
});

export interface ActivitySources {
  readonly meter: TrafficMeter;
  /** Hosts that are logged in at this brick's portal. */
  hosts(): BrickActivity["hosts"];
}

export function serveActivity(calls: Calls, { meter, hosts }: ActivitySources): void {
  calls.handle(brickActivityMessage, (_request, reply) => {
    let left = connectedMax;
    const connected = hosts().flatMap(({ volumes, ...host }) => {
      const some = volumes.slice(0, left);
      left -= some.length;
      return some.length === 0 ? [] : [{ ...host, volumes: some }];
    });
    reply({ traffic: [...meter.now()], hosts: connected });
  });
  calls.handle(trafficHistoryMessage, ({ volume }, reply) => reply(meter.history(volume)));
}

/** Resolves to null if the brick does not answer. */
export function askActivity(calls: Calls, brick: BrickNumber): Promise<BrickActivity | null> {
  return calls.request(brick, brickActivityMessage, {});
}

/** Fetches a brick's traffic history for one volume uuid, or all if null. Null if no reply. */
export function askHistory(
  calls: Calls,
  brick: BrickNumber,
  volume: string | null,
): Promise<BrickHistory | null> {
  return calls.request(brick, trafficHistoryMessage, { volume });
}
