import { blake3 } from "../blake3.ts";
import { grainState, type SnapshotSource } from "../cluster/snapshot-source.ts";
import { walkSnapshot } from "../cluster/snapshot-walk.ts";
import { formatVersions } from "../format-versions.ts";
import type { Clock } from "../platform/platform.ts";
import { grainBytes } from "../sizes.ts";
import {
  type BackupRecord,
  encodeBackup,
  type NamedBackup,
  unfinishedName,
} from "./backup-record.ts";
import { blockHash, digestOf, fanOut, pageCounts } from "./digest.ts";
import type { KnownBlocks } from "./known-blocks.ts";
import { inParallel } from "./pack-reader.ts";
import { PackWriter } from "./pack-writer.ts";
import {
  Entries,
  type Entry,
  entryIn,
  filledBits,
  hasBit,
  isZero,
  pageHash,
  pageOf,
  setBit,
  zeroEntry,
} from "./page.ts";
import { DeadPlaces, isClearOf, type NamedList } from "./removal-list.ts";
import { type Repository, unlessDamagedBackup } from "./repository.ts";
import { removeBackup, unlessDenied } from "./retention.ts";
import { StoreError, unlessLocked } from "./store/backup-store.ts";
import { storeNowMs } from "./store-time.ts";
import { listDamaged } from "./verify.ts";

/** The checkpoint interval. After a crash, a run repeats at most this much work. */
const saveEveryMs = 10 * 60_000;
/** A deduplication cache unused for this long is dropped, because it may have missed prunes. */
const cacheMsMax = 60 * 24 * 3_600_000;
/** Blocks read from the cluster at a time: 2 MiB. */
const readGrainsMax = 32;
/** Hash tree leaves (up to 128 MiB of data) backed up before checking if a checkpoint is due. */
const leavesAtOnce = 8;
/** How often a run replaces lost or pruned data before it gives up. It is retried later. */
const roundsMax = 8;

export interface RunDeps {
  readonly repository: Repository;
  readonly known: KnownBlocks;
  readonly clock: Clock;
  /** Returns cryptographically random bytes. */
  random(bytes: number): Buffer;
  /**
   * Confirms that the snapshot still exists, so that the data read from it is valid. Called right
   * before the backup is published.
   */
  confirm(): Promise<boolean>;
  /** The backup's final sequence number, since others may have been taken during the run. */
  sequence?(): Promise<number>;
  /** Aborts the run. The next run can reuse the data uploaded so far. */
  readonly signal: AbortSignal;
  /** Reports bytes backed up, bytes to back up in total, and compressed bytes uploaded. */
  progress(doneBytes: number, totalBytes: number, sentBytes: number): void;
}

/** The snapshot was deleted while it was read. */
export class SnapshotGoneError extends Error {
  override readonly name = "SnapshotGoneError";
}

/** The metadata of a backup: which volume and snapshot it holds. */
export type BackupMetadata = Pick<
  BackupRecord,
  "volume" | "clusterId" | "snapshot" | "isScheduled" | "schedule" | "sequence"
>;

/**
 * Backs up one snapshot of one volume. To keep uploads small, only changed grains are read, and
 * only blocks that the repository lacks are sent. `base` is the backup of the older snapshot that
 * `source` compares with, or null. An interrupted run resumes from its last checkpoint.
 */
export function backUpVolume(
  deps: RunDeps,
  about: BackupMetadata,
  source: SnapshotSource,
  base: NamedBackup | null,
): Promise<NamedBackup> {
  return new BackupRun(deps, about, source, base).run();
}

/** Returns the hash and location of a grain that is already stored, or null to upload it. */
type KnownEntry = (at: number) => Entry | null;

class BackupRun {
  readonly #deps: RunDeps;
  readonly #about: BackupMetadata;
  readonly #source: SnapshotSource;
  readonly #base: NamedBackup | null;
  readonly #blocks: PackWriter;
  readonly #pages: PackWriter;
  /** The leaf pages of the backup's hash tree. */
  readonly #leaves: Entries;
  /** A bitmap of the non-empty grains, and the number of changed grains in each leaf page. */
  readonly #filled: Buffer;
  readonly #changed: Uint16Array;
  /** The leaves that may have data, in ascending order. No other one is ever visited. */
  readonly #visited: number[] = [];
  /** The repository locations that are scheduled for pruning. This backup must not use them. */
  #dead = new DeadPlaces([]);
  /** The removal lists (locations scheduled for pruning), as last read from the repository. */
  #lists: readonly NamedList[] = [];
  /** The removal lists known not to schedule any of this backup's data for pruning. */
  readonly #checked = new Set<string>();
  /** What earlier attempts had uploaded, up to their last checkpoint. */
  #resumedBytes = 0;
  #doneBytes = 0;
  #totalBytes = 0;

  constructor(
    deps: RunDeps,
    about: BackupMetadata,
    source: SnapshotSource,
    base: NamedBackup | null,
  ) {
    this.#deps = deps;
    this.#about = about;
    this.#source = source;
    this.#base = base;
    const { repository, known, random } = deps;
    const { objects } = repository;
    this.#blocks = new PackWriter({
      objects,
      folder: "blocks",
      random,
      stored: (blocks) => known.addBlocks(blocks),
    });
    this.#pages = new PackWriter({
      objects,
      folder: "pages",
      random,
      stored: (pages) => known.addPages(pages),
    });
    const leafCount = pageCounts(source.sizeBytes)[0]!;
    this.#leaves = new Entries(leafCount);
    this.#filled = Buffer.alloc((leafCount * fanOut) / 8);
    this.#changed = new Uint16Array(leafCount);
  }

  async run(): Promise<NamedBackup> {
    const { repository, known, clock } = this.#deps;
    if (clock.wallMs() - known.usedMs > cacheMsMax) known.forgetAll();
    await known.learn(repository);
    await this.#loadLists();
    known.usedMs = clock.wallMs();
    if (await this.#listMissing()) await this.#loadLists();
    const { record = null } = this.#base ?? {};
    // The older backup may be damaged, or may have been deleted since the run began.
    const old = record && (await unlessDamagedBackup(() => repository.leaves(record)));
    await this.#scanChanges(old, old === null);
    const begun = await this.#resume();
    for (const list of this.#lists) {
      // This run reuses the base backup and the checkpoint, so both must have checked the list.
      const isClear = this.#base === null || isClearOf(this.#base, list);
      const isBegunClear = begun === null || begun.checkedLists.includes(list.name);
      if (isClear && isBegunClear) this.#checked.add(list.name);
    }
    await this.#backupLeaves(begun?.doneLeaves ?? 0, old);
    for (let round = 0; round < roundsMax; round += 1) {
      const unchecked = this.#lists.filter(({ name }) => !this.#checked.has(name));
      if (unchecked.length > 0) await this.#replaceDead(unchecked);
      for (const { name } of unchecked) this.#checked.add(name);
      const top = await this.#storeTree();
      // Reread the removal lists just before publishing. Any later prune will see this backup.
      const lookedMs = await storeNowMs(repository.objects);
      // A store may have lost a pack during the run, even one that it had confirmed.
      await this.#listMissing();
      await this.#loadLists();
      if (this.#lists.some(({ name }) => !this.#checked.has(name))) continue;
      if (!(await this.#deps.confirm())) {
        throw new SnapshotGoneError(`snapshot ${this.#about.snapshot.name} was deleted meanwhile`);
      }
      const published = await this.#publish(top, lookedMs);
      if (published !== null) return published;
    }
    const text = `${repository.objects.address} keeps losing or pruning what was just stored there`;
    throw new StoreError("wrong", text);
  }

  /**
   * Returns null if the process stalled so long before publishing that a prune may have freed some
   * of the backup's blocks. The caller then checks and publishes again.
   */
  async #publish(top: Entry, lookedMs: number): Promise<NamedBackup | null> {
    const { repository, random } = this.#deps;
    const { objects } = repository;
    const sequence = (await this.#deps.sequence?.()) ?? this.#about.sequence;
    const record = { ...this.#record(top), sequence, lookedMs: Math.floor(lookedMs) };
    const { backup, isNew, doubtful } = await repository.publish(record, this.#lists, random(4));
    if (isNew && !(await repository.isInTime(backup))) {
      await unlessDenied(objects.remove([backup.name]));
      return null;
    }
    // Deleting these older backups may fail harmlessly: the store or a lock may forbid it.
    for (const name of doubtful) await unlessDenied(removeBackup(repository, name));
    await unlessDenied(objects.remove([this.#unfinished]));
    this.#reportProgress();
    return backup;
  }

  async #loadLists(): Promise<void> {
    const { repository, known } = this.#deps;
    const found = await repository.removalLists();
    const lists = found.flatMap(({ name, list }) => (list === null ? [] : [{ name, list }]));
    if (lists.length < found.length) {
      // Any unused block may be on a damaged removal list, so rebuild the dedup cache from scratch.
      known.forgetAll();
      await known.learn(repository);
    }
    known.forgetListed(lists);
    this.#lists = lists;
    this.#dead = new DeadPlaces(lists);
  }

  /**
   * Finds pack files that the cache knows but the repository has lost, and puts them on a removal
   * list so that new backups upload their blocks again. Returns false if there are none.
   */
  async #listMissing(): Promise<boolean> {
    const { repository, known, random } = this.#deps;
    const blocks = await repository.namesIn("blocks/");
    const there = new Set([...blocks, ...(await repository.namesIn("pages/"))]);
    const missing = known.packsMissing(there).filter((name) => !this.#dead.hasPack(name));
    if (missing.length > 0) await listDamaged(repository, missing, random);
    return missing.length > 0;
  }

  #record(top: Entry): BackupRecord {
    const { sizeBytes } = this.#source;
    return {
      version: formatVersions["backup record"],
      digest: digestOf(sizeBytes, top.hash).toString("hex"),
      sizeBytes,
      top: { hash: top.hash.toString("hex"), place: top.place.toString("hex") },
      ...this.#about,
      addedBytes: this.#resumedBytes + this.#blocks.sentBytes + this.#pages.sentBytes,
      checkedLists: [...this.#checked].sort(),
    };
  }

  // Scanning the snapshot for changes.

  async #scanChanges(old: Entries | null, isFull: boolean): Promise<void> {
    const oldFilled = Iterator.from(old?.filled() ?? []);
    let oldNext = oldFilled.next();
    for await (const step of walkSnapshot(this.#source, isFull)) {
      if ("states" in step) this.#noteStates(step.firstGrain, step.states);
      // An unchanged stretch has data only in the leaves in which the base backup has.
      for (; !oldNext.done && oldNext.value * fanOut < step.endGrain; oldNext = oldFilled.next()) {
        if (!("state" in step) || step.state !== grainState.same) continue;
        this.#filledIn(oldNext.value).fill(0xff);
        this.#visited.push(oldNext.value);
      }
    }
  }

  #noteStates(firstGrain: number, states: Uint8Array): void {
    for (let at = 0; at < states.length; at += 1) {
      if (states[at] === grainState.empty) continue;
      const leaf = Math.floor((firstGrain + at) / fanOut);
      if (this.#visited.at(-1) !== leaf) this.#visited.push(leaf);
      setBit(this.#filled, firstGrain + at);
      if (states[at] === grainState.same) continue;
      this.#changed[leaf]! += 1;
      this.#totalBytes += grainBytes;
    }
  }

  // Checkpoints, for resuming after a crash.

  get #unfinished(): string {
    return unfinishedName(this.#about.snapshot.id, this.#about.volume.uuid);
  }

  async #resume(): Promise<BackupRecord | null> {
    const { repository } = this.#deps;
    const begun = await unlessDamagedBackup(() => repository.backup(this.#unfinished));
    // Callers choose the ids of snapshots, so a deleted snapshot may have had the same one.
    if (begun?.record.snapshot.takenMs !== this.#about.snapshot.takenMs) return null;
    const { record } = begun;
    const leaves = await unlessDamagedBackup(() => repository.leaves(record));
    if (leaves === null || !(await this.#areReusable(leaves))) return null;
    this.#resumedBytes = record.addedBytes ?? 0;
    const isDone = (index: number) => index < record.doneLeaves!;
    for (const index of leaves.filled().filter(isDone)) this.#leaves.set(index, leaves.at(index));
    for (const index of this.#visited.filter(isDone)) {
      this.#doneBytes += this.#changed[index]! * grainBytes;
    }
    return record;
  }

  /** Reads the leaves of a checkpoint that the cache lacks, such as those of another brick. */
  async #areReusable(leaves: Entries): Promise<boolean> {
    let areSound = true;
    await inParallel(leaves.filled(), async (index) => {
      const leaf = leaves.at(index);
      if (this.#deps.known.filledAt(leaf.place) !== undefined) return;
      if ((await this.#reusedPageAt(leaf)) === null) areSound = false;
    });
    return areSound;
  }

  async #save(doneLeaves: number): Promise<void> {
    const record = { ...this.#record(await this.#storeTree()), doneLeaves };
    // Where the store forbids overwrites, the first checkpoint stays.
    await unlessLocked(this.#deps.repository.objects.put(this.#unfinished, [encodeBackup(record)]));
  }

  // Building the leaf pages of the hash tree.

  /** `old` has the leaves of the base backup, or is null in a full backup. */
  async #backupLeaves(from: number, old: Entries | null): Promise<void> {
    const { clock } = this.#deps;
    let savedMs = clock.nowMs();
    const due = this.#visited.filter((index) => index >= from);
    for (const indexes of Map.groupBy(due, (index) => Math.floor(index / leavesAtOnce)).values()) {
      await inParallel(indexes, async (index) => {
        const oldEntry = old === null || index >= old.count ? null : old.at(index);
        this.#leaves.set(index, await this.#leaf(index, oldEntry));
      });
      if (clock.nowMs() - savedMs < saveEveryMs) continue;
      await this.#save(indexes.at(-1)! + 1);
      savedMs = clock.nowMs();
    }
  }

  /** Builds one leaf page of the hash tree. `old` is the base backup's page, or null if unknown. */
  async #leaf(index: number, old: Entry | null): Promise<Entry> {
    const filled = this.#filledIn(index);
    if (old === null) return this.#storeLeaf(index, () => null);
    const isUnchanged = this.#changed[index] === 0;
    // An unchanged range that was all zeros still is, even if `filled` has bits set for it.
    if (isUnchanged && isZero(old)) return zeroEntry;
    const oldFilled = isZero(old) ? null : this.#deps.known.filledAt(old.place);
    if (isUnchanged && oldFilled && isWithin(oldFilled, filled)) return old;
    const oldPage = isZero(old) ? zeroPage : await this.#reusedPageAt(old);
    if (isUnchanged && oldPage !== null && isWithin(filledBits(oldPage), filled)) return old;
    const first = index * fanOut;
    const count = Math.min(fanOut, this.#source.sizeBytes / grainBytes - first);
    const states = await this.#source.look(first, count, false);
    return this.#storeLeaf(index, (at) =>
      states[at] === grainState.same && oldPage !== null ? entryIn(oldPage, at) : null,
    );
  }

  #filledIn(index: number): Buffer {
    return this.#filled.subarray((index * fanOut) / 8, ((index + 1) * fanOut) / 8);
  }

  /** Builds and stores a leaf page. Grains without a known entry are read and uploaded. */
  async #storeLeaf(index: number, known: KnownEntry): Promise<Entry> {
    const filled = this.#filledIn(index);
    const entries = new Array<Entry>(fanOut).fill(zeroEntry);
    const unknown: number[] = [];
    for (let at = 0; at < fanOut; at += 1) {
      if (!hasBit(filled, at)) continue;
      const entry = known(at);
      if (entry === null) unknown.push(at);
      else entries[at] = entry;
    }
    for (let from = 0; from < unknown.length; from += readGrainsMax) {
      this.#deps.signal.throwIfAborted();
      const some = unknown.slice(from, from + readGrainsMax);
      const blocks = await this.#source.read(some.map((at) => index * fanOut + at));
      for (const [position, at] of some.entries()) {
        entries[at] = await this.#storeBlock(blocks[position]!);
      }
      this.#doneBytes += some.length * grainBytes;
      this.#reportProgress();
    }
    return this.#storePage(pageOf(entries));
  }

  #reportProgress(): void {
    const doneBytes = Math.min(this.#doneBytes, this.#totalBytes);
    const sentBytes = this.#blocks.sentBytes + this.#pages.sentBytes;
    this.#deps.progress(doneBytes, this.#totalBytes, sentBytes);
  }

  async #storeBlock(block: Buffer): Promise<Entry> {
    const hash = blockHash(block);
    if (isZero({ hash })) return zeroEntry;
    const known = this.#blocks.placeOf(hash) ?? this.#deps.known.block(hash);
    if (known !== undefined && !this.#dead.has("blocks", known)) return { hash, place: known };
    return { hash, place: await this.#blocks.add({ hash, bytes: block }) };
  }

  /**
   * Stores a hash tree page. An existing page is reused only if its block locations match as well
   * as its hashes, because a deleted backup's page may point to pruned blocks.
   */
  async #storePage(page: Buffer): Promise<Entry> {
    const hash = pageHash(page);
    if (isZero({ hash })) return zeroEntry;
    const whole = blake3(page);
    const known = this.#pages.placeOf(whole) ?? this.#deps.known.page(whole);
    if (known !== undefined && !this.#dead.has("pages", known)) return { hash, place: known };
    const filled = filledBits(page);
    return { hash, place: await this.#pages.add({ hash: whole, bytes: page, filled }) };
  }

  /** Flushes all blocks, stores the inner pages of the tree, and returns the root's entry. */
  async #storeTree(): Promise<Entry> {
    await this.#blocks.flush();
    const top = await this.#leaves.top((page) => this.#storePage(page));
    await this.#pages.flush();
    return top;
  }

  /** Uploads again those of the backup's blocks and pages that `lists` schedule for pruning. */
  async #replaceDead(lists: readonly NamedList[]): Promise<void> {
    const dead = new DeadPlaces(lists);
    await inParallel(this.#leaves.filled(), async (index) => {
      const entry = this.#leaves.at(index);
      const page = await this.#pageAt(entry);
      const isDead = (at: number) => page === null || dead.has("blocks", entryIn(page, at).place);
      const hasDead = Array.from({ length: fanOut }, (_, at) => at).some(isDead);
      if (!hasDead && !dead.has("pages", entry.place)) return;
      const made = await this.#storeLeaf(index, (at) => (isDead(at) ? null : entryIn(page!, at)));
      this.#leaves.set(index, made);
    });
  }

  async #reusedPageAt(leaf: Entry): Promise<Buffer | null> {
    const page = await this.#pageAt(leaf);
    if (page !== null) this.#deps.known.addPacksOf(leaf, page);
    return page;
  }

  #pageAt(entry: Entry): Promise<Buffer | null> {
    return unlessDamagedBackup(async () => (await this.#deps.repository.readPages([entry]))[0]!);
  }
}

const zeroPage = pageOf([]);

/** Whether every bit of `a` is set in `b`. */
function isWithin(a: Buffer, b: Buffer): boolean {
  return a.every((bits, at) => (bits & ~b[at]!) === 0);
}
