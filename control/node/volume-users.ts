import { z } from "zod";
import type { Calls } from "../../brick/rpc/calls.ts";
import { json, message } from "../../brick/rpc/message.ts";
import type { BrickNumber } from "../../brick/sizes.ts";
import { orphansPerVolumeMax } from "../state/volumes/deletion-commands.ts";

/** Asks a brick's portal which initiator ports use a volume. */
export const volumeUsersMessage = message({
  type: 60,
  level: 1,
  request: json(z.object({ uuid: z.string().max(32) })),
  reply: json(z.object({ ports: z.array(z.string().max(255)).max(orphansPerVolumeMax) })),
  timeoutMs: 1500,
});

/** After a portal stops, its hosts log in again within this time, there or at another portal. */
export const hostsReturnMs = 10_000;

/** Answers queries for a volume's initiators. Sends no reply while they are unknown (null). */
export function serveVolumeUsers(
  calls: Calls,
  usersOf: (uuid: string) => readonly string[] | null,
): void {
  calls.handle(volumeUsersMessage, ({ uuid }, reply) => {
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
  return (await calls.request(brick, volumeUsersMessage, { uuid }))?.ports ?? null;
}
