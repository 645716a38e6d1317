import { createHash } from "node:crypto";
import { Placement } from "../../cluster/placement.ts";
import { StoreError } from "./backup-store.ts";
import { type CodeName, fragmentsMax } from "./fragment.ts";

/** Which rooms an object lies in, and how many of them must agree. */

/** The usual code for so many rooms: half of them may be away. */
export function usualCode(roomCount: number): CodeName {
  const count = Math.min(roomCount, fragmentsMax);
  const dataCount = Math.max(1, Math.floor(count / 2));
  return { dataCount, parityCount: count - dataCount };
}

export function requireCode({ dataCount, parityCount }: CodeName, roomCount: number): void {
  const count = dataCount + parityCount;
  const fits = dataCount >= 1 && count <= Math.min(roomCount, fragmentsMax);
  // With more data members, a replacement that was cut off could leave too few fragments of the
  // old object and too few of the new one.
  if (fits && (count === 1 || 2 * dataCount <= count)) return;
  const { dataCount: data, parityCount: parity } = usualCode(roomCount);
  const text = `the code ${dataCount}+${parityCount} does not fit ${roomCount} rooms`;
  throw new StoreError("wrong", `${text}: use ${data}+${parity}`);
}

/** A change counts once so many of an object's rooms have it: three quarters. */
export function neededOf(roomCount: number): number {
  return Math.ceil((3 * roomCount) / 4);
}

interface PlacedRoom {
  readonly number: number;
  readonly sizeBytes: number;
}

/**
 * Spreads objects over the rooms by their sizes. A room that comes or goes moves only its share.
 */
export class RoomPlacement<Room extends PlacedRoom> {
  readonly #placement: Placement;
  readonly #rooms: ReadonlyMap<number, Room>;
  readonly #count: number;

  /** `count`: the rooms of each object. */
  constructor(rooms: readonly Room[], count: number) {
    this.#rooms = new Map(rooms.map((room) => [room.number, room]));
    this.#placement = new Placement(
      rooms.map(({ number, sizeBytes }) => ({ number, weight: sizeBytes, domain: "" })),
    );
    this.#count = count;
  }

  roomsOf(name: string): Room[] {
    const order = this.#placement.order(createHash("sha256").update(name).digest());
    return order.slice(0, this.#count).map((number) => this.#rooms.get(number)!);
  }
}
