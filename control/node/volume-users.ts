import { z } from "zod";
import type { Calls } from "../../brick/rpc/calls.ts";
import { messageType } from "../../brick/rpc/message-types.ts";
import type { BrickNumber } from "../../brick/sizes.ts";
import { orphansPerVolumeMax } from "../state/deletion-commands.ts";

/** Asks the portals of all bricks which initiators use a volume; sent as JSON. */

const requestSchema = z.object({ uuid: z.string().max(32) });
const replySchema = z.object({ ports: z.array(z.string().max(255)).max(orphansPerVolumeMax) });

const usersTimeoutMs = 1500;
/** Hosts whose portal has stopped log in again within this, there or at another portal. */
export const hostsReturnMs = 10_000;

/**
 * `usersOf` returns the initiator ports that use the volume at this brick's portal. While it
 * returns null, because they are not known yet, requests get no reply.
 */
export function serveVolumeUsers(
  calls: Calls,
  usersOf: (uuid: string) => readonly string[] | null,
): void {
  calls.serve(messageType.volumeUsers, (_from, body, reply) => {
    const request = parsed(requestSchema, body);
    if (request === null) return;
    const ports = usersOf(request.uuid)?.slice(0, orphansPerVolumeMax);
    if (ports !== undefined) reply([Buffer.from(JSON.stringify({ ports }))]);
  });
}

/** Resolves to null if the brick does not answer. */
export function askVolumeUsers(
  calls: Calls,
  brick: BrickNumber,
  uuid: string,
): Promise<readonly string[] | null> {
  const request = [Buffer.from(JSON.stringify({ uuid }))];
  return new Promise((resolve) => {
    calls.call(brick, messageType.volumeUsers, request, usersTimeoutMs, (reply) => {
      resolve(reply.ok ? (parsed(replySchema, reply.body)?.ports ?? null) : null);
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
