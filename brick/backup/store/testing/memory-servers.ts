import { Prng } from "../../../host/prng.ts";
import { FakeTime } from "../../../volume/testing/fake-time.ts";
import type { ObjectRange } from "../backup-store.ts";
import type { CodeName } from "../fragment.ts";
import { type FoundHead, type RoomAccess, RoomLink, type StoredHead } from "../server-link.ts";
import { RoomsStore } from "../servers-store.ts";
import { clockOf } from "./fake-clock.ts";
import { MemoryStore } from "./memory-store.ts";

class MemoryRoom extends MemoryStore implements RoomAccess {
  async getWithHead(
    name: string,
    range: ObjectRange,
    headBytes: number,
  ): Promise<FoundHead | null> {
    const found = await this.get(name, range);
    if (found === null) return null;
    return { ...found, head: this.objects.get(name)!.bytes.subarray(0, headBytes) };
  }

  async *listHeads(prefix: string, headBytes: number): AsyncIterable<StoredHead> {
    for await (const object of this.list(prefix)) {
      const head = Buffer.from(this.objects.get(object.name)!.bytes.subarray(0, headBytes));
      yield { ...object, head };
    }
  }
}

/** A repository in rooms that are all in memory, in simulated time. */
export class MemoryRooms {
  readonly time = new FakeTime();
  readonly clock = clockOf(this.time);
  readonly rooms: readonly MemoryRoom[];
  readonly store: RoomsStore;

  readonly #code: CodeName;
  readonly #prng: Prng;

  constructor(code: CodeName, roomCount = code.dataCount + code.parityCount, seed = 1) {
    const prng = new Prng(seed);
    this.#code = code;
    this.#prng = prng;
    this.rooms = Array.from({ length: roomCount }, () => new MemoryRoom(this.clock, prng.fork()));
    this.store = this.open();
  }

  /** The same rooms, or the first of them, as another machine uses them. */
  open(roomCount = this.rooms.length): RoomsStore {
    const links = this.rooms.slice(0, roomCount).map((room, index) => {
      const about = { name: `room ${index + 1}`, sizeBytes: 1000 };
      return new RoomLink(`id ${index + 1}`, about, room, this.clock);
    });
    const random = (bytes: number) => this.#prng.fill(Buffer.alloc(bytes));
    return new RoomsStore({ name: "friends", links, code: this.#code, clock: this.clock, random });
  }

  /** These rooms do not answer, and all others do. */
  async setAway(away: readonly MemoryRoom[]): Promise<void> {
    for (const room of this.rooms) room.faults.isAway = away.includes(room);
    // Rooms that have not answered are asked again after a while.
    await this.sleep(700_000);
  }

  sleep(forMs: number): Promise<void> {
    const end = new Promise<void>((resolve) => this.time.after(forMs, resolve));
    return this.time.until(end, forMs);
  }

  /** How many rooms have something of the object. */
  holdersOf(name: string): number {
    return this.rooms.filter(({ objects }) => objects.has(name)).length;
  }
}
