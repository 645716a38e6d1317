import { handoffBranch, pastBranch } from "../cluster/branch-numbers.ts";
import type { MapLog } from "./map-log.ts";
import { changesOf, type Entry } from "./messages/entry.ts";
import type { MapGroupRequest } from "./messages/group-messages.ts";
import type { MapWriteRequest } from "./messages/map-messages.ts";
import { isComplete } from "./replica/replica.ts";
import { decodePrepare } from "./replica/replica-messages.ts";
import type { Replica } from "./replica/replica-state.ts";
import { type ChangedGrains, termsOf } from "./replica/snapshot-rules.ts";

/** Messages that may wait for the index. Further ones block the brick, which slows their source. */
const waitingMax = 1024;

interface HeldMessage {
  isLoaded: boolean;
  readonly deliver: () => void;
}

/**
 * Replicas are synchronous: they read the map and the chunk index while they order and apply an
 * entry. On a brick whose index is not in memory, each such read would stop all other commands.
 * So a message is held until what it will read has been loaded on other threads. To a replica that
 * looks like a delay in the network, and nothing depends on it but speed.
 */
export class ColdReads {
  readonly #log: MapLog;
  #waitingCount = 0;
  #loadedCount = 0;
  /** Actions that wait until `#loadedCount` has reached their count, oldest first. */
  readonly #after: { readonly loadedCount: number; readonly action: () => void }[] = [];
  /** For each shard, the primary's messages that are held, oldest first. */
  readonly #held = new Map<number, HeldMessage[]>();

  constructor(log: MapLog) {
    this.#log = log;
  }

  /** Runs a query that changes nothing, and passes its result to `done`. */
  query<T>(query: () => T, done: (result: T) => void): void {
    if (this.#mayBlock()) done(query());
    else this.#load(query, null, done);
  }

  /** Calls `handle` when the primary can order and apply the request without the disk. */
  beforeChange(
    replica: Replica,
    request: MapWriteRequest | MapGroupRequest,
    handle: () => void,
  ): void {
    // The primary refuses a request of any other attachment before it reads the table.
    const isAttached = replica.metadata.windows.get(request.branch)?.epoch === request.epoch;
    if (!isAttached || this.#mayBlock()) {
      handle();
      return;
    }
    const changes = "parts" in request ? request.parts : [request];
    const inlineKey = "inline" in request && request.inline !== null ? request.key : null;
    const readRecords = () => {
      if (replica.role.is !== "primary") return;
      readChanged(replica, request.branch, changes);
      termsOf(replica, replica.role, request.branch, changes);
    };
    this.#load(readRecords, inlineKey, handle);
  }

  /**
   * Delivers a message to a backup replica, in order. If it is a `prepare`, that happens when the
   * replica can log and apply its entry without the disk.
   */
  beforeMessage(replica: Replica, prepare: Buffer | null, deliver: () => void): void {
    const entry = prepare === null || this.#mayBlock() ? undefined : decodePrepare(prepare)?.entry;
    const { shard } = replica;
    let held = this.#held.get(shard);
    if (held === undefined && entry === undefined) {
      deliver();
      return;
    }
    if (held === undefined) this.#held.set(shard, (held = []));
    const message = { isLoaded: entry === undefined, deliver };
    held.push(message);
    if (entry === undefined) {
      this.#deliverLoaded(shard);
      return;
    }
    const inlineKey = entry.inlineBytes > 0 ? entry.key : null;
    const readRecords = () => readApplied(replica, entry);
    this.#load(readRecords, inlineKey, () => {
      message.isLoaded = true;
      this.#deliverLoaded(shard);
    });
  }

  /** Runs the action once as many messages as are held now have been delivered. */
  afterHeld(action: () => void): void {
    if (this.#waitingCount === 0 || this.#after.length >= waitingMax) action();
    else this.#after.push({ loadedCount: this.#loadedCount + this.#waitingCount, action });
  }

  #deliverLoaded(shard: number): void {
    const held = this.#held.get(shard) ?? [];
    while (held[0]?.isLoaded || held.length > waitingMax) held.shift()!.deliver();
    if (held.length === 0) this.#held.delete(shard);
  }

  #mayBlock(): boolean {
    return this.#waitingCount >= waitingMax || this.#log.queries.mayBlock();
  }

  #load<T>(query: () => T, chunkKey: Buffer | null, done: (result: T) => void): void {
    const loadingChunk = chunkKey === null ? null : this.#log.loadChunk(chunkKey);
    this.#waitingCount += 1;
    const finish = (result: T) => {
      this.#waitingCount -= 1;
      this.#loadedCount += 1;
      done(result);
      while (this.#after.length > 0 && this.#after[0]!.loadedCount <= this.#loadedCount) {
        this.#after.shift()!.action();
      }
    };
    void this.#log.queries.read(query, (result) => {
      if (loadingChunk === null) finish(result);
      else void loadingChunk.then(() => finish(result));
    });
  }
}

/** Reads the records that `applyEntry` will read, which leaves them in the table's cache. */
function readApplied(replica: Replica, entry: Entry): void {
  const { branch, grain, generation } = entry;
  readChanged(replica, branch, changesOf(entry));
  for (const past of entry.preserved) {
    readRecord(replica, pastBranch(branch), past.grain, generation);
  }
  for (const dropped of entry.dropped) {
    readRecord(replica, branch, dropped.grain, dropped.generation);
  }
  for (const { generation } of entry.rewritten) {
    readRecord(replica, generation === 0 ? branch : pastBranch(branch), grain, generation);
  }
  for (const hint of entry.hints) readRecord(replica, branch, hint.grain, hint.generation);
}

function readChanged(replica: Replica, branch: number, changes: readonly ChangedGrains[]): void {
  const { table, shard, metadata } = replica;
  for (const { grain, grainCount, isHandoff } of changes) {
    // The table does not cache ranges. An unmap reads its range again, from the page cache.
    if (grainCount > 0) table.lookup(shard, metadata.incarnation, branch, grain, grainCount);
    else readRecord(replica, isHandoff ? handoffBranch(branch) : branch, grain, 0);
  }
}

function readRecord(replica: Replica, branch: number, grain: number, generation: number): void {
  const { table, shard, metadata } = replica;
  const key = { branch, grain, generation };
  if (isComplete(replica)) table.getRecord("base", shard, metadata.incarnation, key);
  else table.getRecord("overlay", shard, metadata.overlayIncarnation, key);
}
