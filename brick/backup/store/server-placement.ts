import { createHash } from "node:crypto";
import { Placement } from "../../cluster/placement.ts";
import { StoreError } from "./backup-store.ts";
import { type CodeName, fragmentsMax } from "./fragment.ts";

/** Which backup servers an object lies in, and how many of them must agree. */

/** The usual code for so many backup servers: half of them may be away. */
export function usualCode(serverCount: number): CodeName {
  const count = Math.min(serverCount, fragmentsMax);
  const dataCount = Math.max(1, Math.floor(count / 2));
  return { dataCount, parityCount: count - dataCount };
}

export function requireCode({ dataCount, parityCount }: CodeName, serverCount: number): void {
  const count = dataCount + parityCount;
  const fits = dataCount >= 1 && count <= Math.min(serverCount, fragmentsMax);
  // With more data members, a replacement that was cut off could leave too few fragments of the
  // old object and too few of the new one.
  if (fits && (count === 1 || 2 * dataCount <= count)) return;
  const { dataCount: data, parityCount: parity } = usualCode(serverCount);
  const text = `the code ${dataCount}+${parityCount} does not fit ${serverCount} backup servers`;
  throw new StoreError("wrong", `${text}: use ${data}+${parity}`);
}

/** A change counts once so many of an object's backup servers have it: three quarters. */
export function neededOf(serverCount: number): number {
  return Math.ceil((3 * serverCount) / 4);
}

interface PlacedServer {
  readonly number: number;
  readonly sizeBytes: number;
}

/**
 * Spreads objects over the backup servers by their sizes. A backup server that comes or goes moves
 * only its share.
 */
export class ServerPlacement<BackupServer extends PlacedServer> {
  readonly #placement: Placement;
  readonly #servers: ReadonlyMap<number, BackupServer>;
  readonly #count: number;

  /** `count`: the backup servers of each object. */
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
