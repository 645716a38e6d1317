import { StoreError } from "./backup-store.ts";
import type { RoomLink } from "./server-link.ts";

/**
 * Clusters that share a repository need the same rooms. One that lacks some cannot see what the
 * others have there, and would free what it needs. So each room names the rooms that were in use at
 * the last upkeep, and a cluster that has only some of them is refused.
 */

/** `{"version":1,"rooms":[NUMBER,...],"atMs":MS}`, the same in all rooms, and not in fragments. */
const objectName = "rooms/in-use";
/** If rooms were taken away on purpose, nobody names them any more after this long. */
const staleMs = 3 * 24 * 3_600_000;

/** Rejects with a StoreError ("wrong") if another cluster uses these rooms and more. */
export async function agreeOnRooms(links: readonly RoomLink[], nowMs: number): Promise<void> {
  const own = new Set(links.map(({ number }) => number));
  const found = await Promise.all(links.map(readRooms));
  for (const named of found) {
    if (named === null || nowMs - named.atMs >= staleMs) continue;
    const isPart = [...own].every((number) => named.rooms.includes(number));
    const lacking = named.rooms.filter((number) => !own.has(number)).length;
    if (!isPart || lacking === 0) continue;
    const text = `another cluster has ${lacking} more rooms for this repository`;
    throw new StoreError("wrong", `${text}: give this one the same invitations`);
  }
  const bytes = Buffer.from(JSON.stringify({ version: 1, rooms: [...own], atMs: nowMs }));
  const put = (link: RoomLink) => orAway(link.call((room) => room.put(objectName, [bytes])));
  await Promise.all(links.map(put));
}

/** null: the room is away, or has no such list. */
async function readRooms(link: RoomLink): Promise<{ rooms: number[]; atMs: number } | null> {
  const found = await orAway(link.call((room) => room.get(objectName)));
  if (!found) return null;
  try {
    const { rooms, atMs } = JSON.parse(found.bytes.toString());
    return Array.isArray(rooms) && typeof atMs === "number" ? { rooms, atMs } : null;
  } catch {
    return null;
  }
}

async function orAway<T>(call: Promise<T>): Promise<T | null> {
  try {
    return await call;
  } catch (error) {
    if (error instanceof StoreError) return null;
    throw error;
  }
}
