import { z } from "zod";
import type { Calls } from "../../brick/rpc/calls.ts";
import { messageType } from "../../brick/rpc/message-types.ts";
import { jsonCodec, sendRequest, serveRequests } from "../../brick/rpc/typed-call.ts";
import type { BrickNumber } from "../../brick/sizes.ts";
import { orphansPerVolumeMax } from "../state/volumes/deletion-commands.ts";

/** Asks a brick's portal which initiator ports use a volume. */
const usersCall = {
  type: messageType.volumeUsers,
  request: jsonCodec(z.object({ uuid: z.string().max(32) })),
  reply: jsonCodec(z.object({ ports: z.array(z.string().max(255)).max(orphansPerVolumeMax) })),
  timeoutMs: 1500,
};

/** After a portal stops, its hosts log in again within this time, there or at another portal. */
export const hostsReturnMs = 10_000;

/** Answers queries for a volume's initiators. Sends no reply while they are unknown (null). */
export function serveVolumeUsers(
  calls: Calls,
  usersOf: (uuid: string) => readonly string[] | null,
): void {
  serveRequests(calls, usersCall, ({ uuid }, reply) => {
    const ports = usersOf(uuid)?.slice(0, orphansPerVolumeMax);
    if (ports !== undefined) reply({ ports });
  });
}

/** Resolves to null if the brick does not answer. */
export async function askVolumeUsers(
  calls: Calls,
  brick: BrickNumber,
  uuid: string,
): Promise<readonly string[] | null> {
  return (await sendRequest(calls, usersCall, brick, { uuid }))?.ports ?? null;
}
