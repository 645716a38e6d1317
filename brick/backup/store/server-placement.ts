import { createHash } from "node:crypto";
import { Placement } from "../../cluster/placement/placement.ts";
import { StoreError } from "./backup-store.ts";
import { type CodeName, fragmentsMax } from "./fragment.ts";

/** Chooses the backup servers for each object, and the size of the write quorum. */

/** The default erasure code for this many servers. It tolerates the loss of half of them. */
export function usualCode(serverCount: number): CodeName {
  const count = Math.min(serverCount, fragmentsMax);
  const dataCount = Math.max(1, Math.floor(count / 2));
  return { dataCount, parityCount: count - dataCount };
}

export function requireCode({ dataCount, parityCount }: CodeName, serverCount: number): void {
  const count = dataCount + parityCount;
  const fits = dataCount >= 1 && count <= Math.min(serverCount, fragmentsMax);
  // With more data than parity fragments, an interrupted replacement could leave too few fragments
  // of both the old and the new object.
  if (fits && (count === 1 || 2 * dataCount <= count)) return;
  const { dataCount: data, parityCount: parity } = usualCode(serverCount);
  const text = `the code ${dataCount}+${parityCount} does not fit ${serverCount} backup servers`;
  throw new StoreError("wrong", `${text}: use ${data}+${parity}`);
}

/** The write quorum: three quarters of an object's servers. */
export function writeQuorum(serverCount: number): number {
  return Math.ceil((3 * serverCount) / 4);
}

interface PlacedServer {
  readonly number: number;
  readonly sizeBytes: number;
}

/**
 * Spreads objects over servers in proportion to their sizes. Adding or removing a server moves only
 * that server's share.
 */
export class ServerPlacement<BackupServer extends PlacedServer> {
  readonly #placement: Placement;
  readonly #servers: ReadonlyMap<number, BackupServer>;
  readonly #count: number;

  /** `count` is the number of servers that hold each object. */
  constructor(servers: readonly BackupServer[], count: number) {
    this.#servers = new Map(servers.map((server) => [server.number, server]));
    this.#placement = new Placement(
      servers.map(({ number, sizeBytes }) => ({ number, weight: sizeBytes, domain: "" })),
    );
    this.#count = count;
  }

  serversOf(name: string): BackupServer[] {
    const order = this.#placement.order(createHash("sha256").update(name).digest());
    return order.slice(0, this.#count).map((number) => this.#servers.get(number)!);
  }
}
