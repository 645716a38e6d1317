import { Prng } from "../../../platform/prng.ts";
import { FakeTime } from "../../../platform/testing/fake-time.ts";
import type { ObjectRange } from "../backup-store.ts";
import type { CodeName } from "../fragment.ts";
import { type FoundHead, type ServerAccess, ServerLink, type StoredHead } from "../server-link.ts";
import { ServersStore } from "../servers-store.ts";
import { clockOf } from "./fake-clock.ts";
import { MemoryStore } from "./memory-store.ts";

export class MemoryServer extends MemoryStore implements ServerAccess {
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

/** A repository in backup servers that are all in memory, in simulated time. */
export class MemoryServers {
  readonly time = new FakeTime();
  readonly clock = clockOf(this.time);
  readonly servers: readonly MemoryServer[];
  readonly store: ServersStore;

  readonly #code: CodeName;
  readonly #prng: Prng;

  constructor(code: CodeName, serverCount = code.dataCount + code.parityCount, seed = 1) {
    const prng = new Prng(seed);
    this.#code = code;
    this.#prng = prng;
    this.servers = Array.from(
      { length: serverCount },
      () => new MemoryServer(this.clock, prng.fork()),
    );
    this.store = this.open();
  }

  /** Opens the first `serverCount` servers as another, independent client. */
  open(serverCount = this.servers.length): ServersStore {
    return this.openAs(undefined, [...this.servers.keys()].slice(0, serverCount));
  }

  /** Opens the servers with these indexes as a cluster does. */
  openAs(clusterId: string | undefined, indexes: readonly number[]): ServersStore {
    const links = indexes.map((index) => {
      const about = { name: `backup server ${index + 1}`, sizeBytes: 1000 };
      return new ServerLink(`id ${index + 1}`, about, this.servers[index]!, this.clock);
    });
    const random = (bytes: number) => this.#prng.fill(Buffer.alloc(bytes));
    return new ServersStore({
      name: "offsite",
      links,
      code: this.#code,
      key: Buffer.alloc(32, 7),
      clock: this.clock,
      clusterId,
      random,
    });
  }

  /** Takes these servers down, and brings all others up. */
  async setAway(away: readonly MemoryServer[]): Promise<void> {
    for (const server of this.servers) server.faults.isAway = away.includes(server);
    // Wait out the client's backoff for servers that were down.
    await this.sleep(700_000);
  }

  sleep(forMs: number): Promise<void> {
    const end = new Promise<void>((resolve) => this.time.after(forMs, resolve));
    return this.time.until(end, forMs);
  }

  /** The number of servers that hold a fragment of the object. */
  holdersOf(name: string): number {
    return this.servers.filter(({ objects }) => objects.has(name)).length;
  }
}
