import { strict as check } from "node:assert";
import { chunkKey } from "../../../brick/chunk/key.ts";
import { noOwner } from "../../../brick/chunk/owner.ts";
import { isPastBranch, ownBranch } from "../../../brick/cluster/branch-numbers.ts";
import { Branches } from "../../../brick/cluster/branches.ts";
import type { ClusterState, Point } from "../../../brick/cluster/cluster-state.ts";
import { readThrough } from "../../../brick/map/replica/read-points.ts";
import type { Replica } from "../../../brick/map/replica/replica-state.ts";
import { isLeadConfirmed, proposeRewrite } from "../../../brick/map/replica/upkeep-changes.ts";
import type { TableEntry } from "../../../brick/map/table/cached-records.ts";
import { encodeGrain, hasChunk, keyBytes } from "../../../brick/map/table/grain.ts";
import { pauseFor } from "../../../brick/platform/pause.ts";
import type { Prng } from "../../../brick/platform/prng.ts";
import { UnreadRecords } from "../../../brick/upkeep/gc/unread-records.ts";
import { planPack, planWhole, sourcesOf } from "../../../brick/upkeep/rewrite/rewrite-plan.ts";
import { movedRecords, readRecords } from "../../../brick/upkeep/rewrite/rewrite-records.ts";
import type { SimPlatform } from "../../sim/platform/sim-platform.ts";
import type { ShardHistory } from "./map-history.ts";

/** A scan limit above any shard's record count in the fuzzer, so that one scan returns all. */
const allRecords = 100_000;

function recordsOf({ table, shard, metadata }: Replica): TableEntry[] {
  return table.scan("base", shard, metadata.incarnation, null, allRecords).entries;
}

/** Simulates garbage collection and rewrites on a shard's primary. */
export class FuzzUpkeep {
  readonly #unread: UnreadRecords;
  readonly #state: () => ClusterState;
  readonly #branches = new Branches();
  readonly #platform: SimPlatform;
  readonly #prng: Prng;
  readonly #walking = new Set<number>();

  constructor(state: () => ClusterState, platform: SimPlatform, prng: Prng) {
    this.#state = state;
    this.#unread = new UnreadRecords(platform.clock, state);
    this.#platform = platform;
    this.#prng = prng;
  }

  async walk(
    replica: Replica,
    { fates }: ShardHistory,
    proposed: (grain: number) => void,
  ): Promise<void> {
    if (this.#walking.has(replica.shard)) return;
    this.#walking.add(replica.shard);
    await fates.walk(replica, this.#unread, this.#platform, this.#prng, proposed);
    this.#walking.delete(replica.shard);
  }

  /**
   * Merges a grain's chunks into one, or splits them. Storing the new chunks takes a while, in
   * which anything may happen to the grain. `proposed` is called when its records are being
   * replaced.
   */
  async rewrite(
    replica: Replica,
    history: ShardHistory,
    tag: number,
    proposed: (grain: number) => void,
  ): Promise<void> {
    const entries = recordsOf(replica);
    if (!isLeadConfirmed(replica) || entries.length === 0) return;
    const { branch, grain } = this.#prng.pick(entries);
    const readers = { branches: this.#branches, state: this.#state };
    const at = { replica, ...readers, branch: ownBranch(branch), grain };
    const records = readRecords(at).map(({ value }) => value.extents);
    const sources = sourcesOf(records);
    const isPacked = this.#prng.chance(0.7);
    const planned = isPacked
      ? planPack(records[0] ?? [], sources).chunks
      : [...sources.values()].map(planWhole);
    const chunks = planned.map((chunk, nth) => {
      return {
        ...chunk,
        key: chunkKey(Buffer.from(`rewritten ${tag} ${nth}`)),
        owner: noOwner,
        holders: [1],
      };
    });
    for (const chunk of chunks) history.noteRewrite(chunk);
    await pauseFor(this.#platform.clock, this.#prng.pick([0, 2, 30]));
    if (!isLeadConfirmed(replica)) return;
    const rewrite = { branch: at.branch, grain, records: movedRecords(at, chunks) };
    if (proposeRewrite(replica, rewrite, 0, () => {}) === "proposed") proposed(grain);
  }
}

/** Checks that GC left no unneeded record: altering any must change what some reader sees. */
export function checkNoneUnread(
  replica: Replica,
  readers: readonly (readonly Point[])[],
  written: readonly number[],
): void {
  const { table, shard, metadata } = replica;
  for (const { branch, grain, generation, value, bytes } of recordsOf(replica)) {
    if (written.includes(ownBranch(branch)) && !isPastBranch(branch)) continue;
    if (!value.extents.some(hasChunk)) continue;
    const seen = () =>
      JSON.stringify(readers.map((points) => [...readThrough(replica, points, grain, 1)]));
    const before = seen();
    const key = { branch, grain, generation };
    const mark = Buffer.alloc(keyBytes, 1);
    // Alter the chunk key. Removing the record could go unnoticed if an origin has the same chunk.
    const extents = value.extents.map((extent) => ({ ...extent, key: mark }));
    table.putRecord("base", shard, metadata.incarnation, key, encodeGrain({ ...value, extents }));
    const isRead = seen() !== before;
    table.putRecord("base", shard, metadata.incarnation, key, bytes);
    check.ok(isRead, `shard ${shard} keeps a record that nobody reads: ${JSON.stringify(key)}`);
  }
}

export function checkEmpty(replica: Replica): void {
  const left = recordsOf(replica).map(({ bytes: _, value: __, ...key }) => JSON.stringify(key));
  check.deepEqual(left, [], `shard ${replica.shard} keeps records of nobody`);
}
