import { z } from "zod";
import type { Calls } from "../../brick/rpc/calls.ts";
import { messageBodyBytesMax } from "../../brick/rpc/frame.ts";
import { json, message } from "../../brick/rpc/message.ts";
import { type BrickNumber, KiB } from "../../brick/sizes.ts";
import type { TrafficMeter } from "../history/traffic-meter.ts";

/** The calls that fetch a brick's hosts and I/O, for the dashboard and for moving volumes. */

const timeoutMs = 1500;
/** Each of a reply's two lists is cut at this size, because hosts decide how long they are. */
const listBytesMax = messageBodyBytesMax / 2 - KiB;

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
      volumes: z.array(z.string().max(32)),
    }),
  ),
  /** Some hosts were left out. */
  isPartial: z.boolean(),
});
export type BrickActivity = z.infer<typeof activitySchema>;

/** Asks for a brick's current traffic and hosts. */
export const brickActivityMessage = message({
  type: 7,
  level: 1,
  request: json(z.object({})),
  reply: json(activitySchema),
  timeoutMs,
});

export interface ActivitySources {
  readonly meter: TrafficMeter;
  /** The hosts at this brick's portal, once for each session. */
  hosts(): BrickActivity["hosts"];
}

export function serveActivity(calls: Calls, { meter, hosts }: ActivitySources): void {
  calls.handle(brickActivityMessage, (_request, reply) => {
    const sessions = Map.groupBy(hosts(), ({ name }) => name);
    const all = [...sessions.values()].map((ofHost) => ({
      ...ofHost[0]!,
      isLocal: ofHost.some(({ isLocal }) => isLocal),
      volumes: [...new Set(ofHost.flatMap(({ volumes }) => volumes))],
    }));
    const using = all.filter(({ volumes }) => volumes.length > 0);
    const listed = cutToFit(using);
    const traffic = cutToFit([...meter.now()]);
    reply({ traffic, hosts: listed, isPartial: listed.length < using.length });
  });
}

function cutToFit<Entry>(list: readonly Entry[]): Entry[] {
  let leftBytes = listBytesMax;
  return list.filter((entry) => {
    leftBytes -= Buffer.byteLength(JSON.stringify(entry)) + 1;
    return leftBytes >= 0;
  });
}

/** Resolves to null if the brick does not answer. */
export function askActivity(calls: Calls, brick: BrickNumber): Promise<BrickActivity | null> {
  return calls.request(brick, brickActivityMessage, {});
}
