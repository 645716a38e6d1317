import { strict as check } from "node:assert";
import type { SimHost } from "../../../test/sim/host/sim-host.ts";
import { chunkKey } from "../../chunk/key.ts";
import { isPastBranch, ownBranch } from "../../cluster/branch-numbers.ts";
import type { Point } from "../../cluster/cluster-state.ts";
import type { Prng } from "../../host/prng.ts";
import type { UnreadRecords } from "../../upkeep/gc/unread-records.ts";
import { readThrough } from "../replica/read-points.ts";
import type { Replica } from "../replica/replica-state.ts";
import { isLeadConfirmed, proposeRewrite } from "../replica/upkeep-changes.ts";
import type { TableEntry } from "../table/cached-records.ts";
import { encodeGrain, hasChunk, keyBytes } from "../table/grain.ts";
import type { ShardHistory } from "./map-history.ts";

/** More records than a shard ever has here. */
const allRecords = 100_000;

function recordsOf({ table, shard, facts }: Replica): TableEntry[] {
  return table.scan("base", shard, facts.incarnation, null, allRecords).entries;
}

/** What garbage collection and defragmentation do to one shard, at a brick that leads it. */
export class FuzzUpkeep {
  readonly #unread: UnreadRecords;
  readonly #host: SimHost;
  readonly #prng: Prng;
  readonly #walking = new Set<number>();

  constructor(unread: UnreadRecords, host: SimHost, prng: Prng) {
    this.#unread = unread;
    this.#host = host;
    this.#prng = prng;
  }

  async walk(
    replica: Replica,
    { fates }: ShardHistory,
    proposed: (grain: number) => void,
  ): Promise<void> {
    if (this.#walking.has(replica.shard)) return;
    this.#walking.add(replica.shard);
    await fates.walk(replica, this.#unread, this.#host, this.#prng, proposed);
    this.#walking.delete(replica.shard);
  }

  /** Puts everything that one record names into one new chunk. Returns its grain; null: none. */
  rewrite(
    replica: Replica,
    history: ShardHistory,
    written: readonly number[],
    tag: number,
  ): number | null {
    if (!isLeadConfirmed(replica)) return null;
    const entries = recordsOf(replica).filter(({ branch, value }) => {
      const isContent = isPastBranch(branch) || written.includes(branch);
      return isContent && value.extents.some(hasChunk);
    });
    if (entries.length === 0) return null;
    const { branch, grain, generation, value, bytes } = this.#prng.pick(entries);
    const runs = value.extents.filter(hasChunk);
    const { firstSector } = runs[0]!;
    const last = runs.at(-1)!;
    const sectorCount = last.firstSector + last.sectorCount - firstSector;
    const key = chunkKey(Buffer.from(`rewritten ${tag}`));
    history.noteRewrite(key, firstSector, runs);
    const place = { branch, generation, grain, record: bytes, firstSector, sectorCount, runs };
    proposeRewrite(replica, { ...place, key, holders: [1], keyDomain: undefined }, 0, () => {});
    return grain;
  }
}

/**
 * Checks that each record counts for some reader. It does so, too, where a reader sees that it says
 * "nothing".
 */
export function checkNoneUnread(
  replica: Replica,
  readers: readonly (readonly Point[])[],
  written: readonly number[],
): void {
  const { table, shard, facts } = replica;
  for (const { branch, grain, generation, value, bytes } of recordsOf(replica)) {
    if (written.includes(ownBranch(branch)) && !isPastBranch(branch)) continue;
    if (!value.extents.some(hasChunk)) continue;
    const seen = () =>
      JSON.stringify(readers.map((points) => [...readThrough(replica, points, grain, 1)]));
    const before = seen();
    const key = { branch, grain, generation };
    const mark = Buffer.alloc(keyBytes, 1);
    const marked = value.extents.map((extent) =>
      hasChunk(extent) ? extent : { ...extent, key: mark },
    );
    const isRead = [null, encodeGrain({ ...value, extents: marked })].some((other) => {
      table.putRecord("base", shard, facts.incarnation, key, other);
      return seen() !== before;
    });
    table.putRecord("base", shard, facts.incarnation, key, bytes);
    check.ok(isRead, `shard ${shard} keeps a record that nobody reads: ${JSON.stringify(key)}`);
  }
}

export function checkEmpty(replica: Replica): void {
  const left = recordsOf(replica).map(({ bytes: _, value: __, ...key }) => JSON.stringify(key));
  check.deepEqual(left, [], `shard ${replica.shard} keeps records of nobody`);
}
