import { grainsPerShardRun, type VolumeRecord } from "../../cluster/cluster-state.ts";
import { isLasting } from "../../cluster/placement/failure-domain.ts";
import { mayGrowOn } from "../../cluster/placement/slack.ts";
import { restoreFaultMax, unrestoredGrains } from "../../cluster/records/restore.ts";
import type { VolumeBackup } from "../../cluster/snapshot-source.ts";
import { changesForm, widthOf } from "../../cluster/volume-codes.ts";
import type { MapLookupReply } from "../../map/messages/map-messages.ts";
import type { Clock, TimerHandle } from "../../platform/platform.ts";
import { grainBytes } from "../../sizes.ts";
import type { AttachedVolume, GatewayDeps } from "../gateway/attached-volume.ts";
import type { Gateway } from "../gateway/gateway.ts";
import type { Restoring } from "../gateway/restoring.ts";
import { Lookup } from "../gateway/shard-link.ts";
import { backupGateway, backupRecord } from "./backup-gateway.ts";
import { RestoredGrains } from "./restored-grains.ts";

export interface BackupSource {
  /** Opens the backup that the volume is being restored from. */
  open(volume: VolumeRecord): Promise<VolumeBackup>;
}

/** Reports a restore's progress to the control plane. */
export interface RestoreCommand {
  readonly type: "noteRestore";
  readonly uuid: string;
  /** The epoch of the attachment whose gateway runs the restore. */
  readonly epoch: number;
  readonly doneBytes: number;
  readonly fault: string;
}

export interface RestoreDeps {
  readonly gateway: GatewayDeps;
  readonly backups: BackupSource;
  submit(command: RestoreCommand): void;
}

/** The most grains in one fetch from the backup: 4 MiB, all in the same map shard. */
const fetchGrainsMax = 64;
/** The most fetches in flight: on demand for waiting commands, and in the background. */
const askedFetchesMax = 8;
const otherFetchesMax = 4;
/** The number of sequential read streams tracked for prefetching. */
const streamsMax = 8;
/** The timeout for a read from the repository. */
const answerMsMax = 60_000;
const retryMs = 1000;
const noteEveryMs = 10_000;
const conversionWaitText =
  "the bricks are nearly full, so it waits until its data are coded or compressed; if that takes hours, add a brick, delete data, or turn both off with `endisk volume set`";

interface Run {
  readonly firstGrain: number;
  readonly count: number;
}

interface Waiter {
  isWanted(): boolean;
  done(): void;
}

/**
 * Restores a backup into a volume that hosts may already use. Grains that commands wait for come
 * first, and the rest follows in order. The next attachment resumes from the saved progress.
 *
 * The data goes to a separate branch, and always to the same address. So the writes are idempotent,
 * and repeating one, even from a stale gateway, does no harm.
 */
export class VolumeRestore implements Restoring {
  readonly #deps: RestoreDeps;
  readonly #attached: AttachedVolume;
  /** The gateway that writes the restored data to a layer under the volume. */
  readonly #target: Gateway;
  readonly #here: RestoredGrains;
  readonly #waiters = new Map<number, Waiter[]>();
  /** Grains that commands wait for and that are not being fetched yet, oldest first. */
  readonly #asked = new Set<number>();
  readonly #onTheirWay = new Set<number>();
  readonly #streams: Run[] = [];
  /** The background cursor. Grains before it are restored, in flight or requested on demand. */
  #next: number;
  #fetches = 0;
  #backup: Promise<VolumeBackup> | null = null;
  #fault = "";
  #isPausing = false;
  #isSkipping = false;
  #noteTimer: TimerHandle | null = null;
  #ended = false;

  constructor(deps: RestoreDeps, attached: AttachedVolume) {
    this.#deps = deps;
    this.#attached = attached;
    this.#target = backupGateway(deps.gateway, attached);
    this.#here = new RestoredGrains(unrestoredGrains(attached.record.restore));
    this.#next = this.#here.upTo;
    this.#clock.soon(() => this.#startFetches());
    this.#noteLater();
  }

  get #clock(): Clock {
    return this.#attached.platform.clock;
  }

  isHere(grain: number): boolean {
    return this.#here.has(grain);
  }

  bring(grain: number, isWanted: () => boolean, done: () => void): void {
    if (this.#ended || this.#here.has(grain)) {
      done();
      return;
    }
    const waiter = { isWanted, done };
    const others = this.#waiters.get(grain);
    if (others === undefined) this.#waiters.set(grain, [waiter]);
    else others.push(waiter);
    if (this.#onTheirWay.has(grain)) return;
    // Defer the fetch, so that it covers all grains that the command requests in this turn.
    if (this.#asked.size === 0) this.#clock.soon(() => this.#startFetches());
    this.#asked.add(grain);
  }

  onState(record: VolumeRecord): void {
    this.#target.attached.onState(backupRecord(record));
  }

  end(): void {
    if (this.#ended) return;
    this.#ended = true;
    this.#noteTimer?.cancel();
    this.#target.end("unavailable");
    for (const grain of [...this.#waiters.keys()]) this.#wake(grain);
  }

  #wake(grain: number): void {
    const waiters = this.#waiters.get(grain) ?? [];
    this.#waiters.delete(grain);
    for (const { done } of waiters) done();
  }

  // Choosing which grains to fetch next.

  #startFetches(): void {
    while (!this.#ended && !this.#isPausing) {
      const run = this.#askedRun() ?? this.#nextRun();
      if (run === null) return;
      void this.#fetch(run);
    }
  }

  #askedRun(): Run | null {
    if (this.#fetches >= askedFetchesMax) return null;
    for (const grain of this.#asked) {
      if (this.#waiters.get(grain)!.some(({ isWanted }) => isWanted())) {
        return this.#streamFrom(grain);
      }
      this.#asked.delete(grain);
      this.#waiters.delete(grain);
    }
    return null;
  }

  /** Prefetches for sequential reads, doubling the size each time. */
  #streamFrom(firstGrain: number): Run {
    const at = this.#streams.findIndex((run) => run.firstGrain + run.count === firstGrain);
    const [before] = at < 0 ? [] : this.#streams.splice(at, 1);
    let wanted = 1;
    while (this.#asked.has(firstGrain + wanted)) wanted += 1;
    const run = this.#missingFrom(firstGrain, Math.max(wanted, 2 * (before?.count ?? 0)));
    this.#streams.push(run);
    if (this.#streams.length > streamsMax) this.#streams.shift();
    return run;
  }

  /** The next background fetch. It yields to on-demand fetches, and is throttled by host I/O. */
  #nextRun(): Run | null {
    const isBusy = this.#attached.operationCount > 0;
    if (this.#asked.size > 0 || this.#fetches >= (isBusy ? 1 : otherFetchesMax)) return null;
    while (this.#next < this.#here.endGrain && !this.#isMissing(this.#next)) this.#next += 1;
    if (this.#next >= this.#here.endGrain || this.#awaitsConversion()) return null;
    return this.#missingFrom(this.#next, fetchGrainsMax);
  }

  /** Data arrive as copies. If those filled the bricks, hosts and the conversion would stop. */
  #awaitsConversion(): boolean {
    const { record } = this.#attached;
    if (!changesForm(record)) return false;
    const state = this.#attached.state();
    const bricks = Object.values(state.bricks).filter(isLasting);
    const open = bricks.filter(({ number }) => mayGrowOn(state, number));
    return open.length < Math.min(bricks.length, widthOf(record));
  }

  #missingFrom(firstGrain: number, countMax: number): Run {
    const toRunEnd = grainsPerShardRun - (firstGrain % grainsPerShardRun);
    const most = Math.min(countMax, fetchGrainsMax, toRunEnd);
    let count = 1;
    while (count < most && this.#isMissing(firstGrain + count)) count += 1;
    return { firstGrain, count };
  }

  #isMissing(grain: number): boolean {
    return !this.#here.has(grain) && !this.#onTheirWay.has(grain);
  }

  // Fetching one range of grains.

  async #fetch(run: Run): Promise<void> {
    const grains = Array.from({ length: run.count }, (_, at) => run.firstGrain + at);
    for (const grain of grains) {
      this.#onTheirWay.add(grain);
      this.#asked.delete(grain);
    }
    this.#fetches += 1;
    const fault = await this.#bringRun(run);
    this.#fetches -= 1;
    for (const grain of grains) this.#onTheirWay.delete(grain);
    if (this.#ended) return;
    this.#fault = fault;
    if (fault === "") this.#arrived(grains);
    else this.#tryLater(grains);
    this.#startFetches();
  }

  #arrived(grains: readonly number[]): void {
    for (const grain of grains) {
      // The cached map record predates the restored data.
      this.#attached.map.outdate(grain);
      this.#here.add(grain);
    }
    for (const grain of grains) this.#wake(grain);
    if (this.#here.upTo === this.#here.endGrain) this.#note();
  }

  #tryLater(grains: readonly number[]): void {
    for (const grain of grains) if (this.#waiters.has(grain)) this.#asked.add(grain);
    this.#next = this.#here.upTo;
    if (this.#isPausing) return;
    this.#isPausing = true;
    this.#clock.after(retryMs, () => {
      this.#isPausing = false;
      this.#startFetches();
    });
  }

  /** Restores a range of grains from the backup. Returns an error message, or "" on success. */
  async #bringRun(run: Run): Promise<string> {
    const lacking = await this.#lackingOf(run);
    if (lacking === null || this.#ended) return "";
    const found = await this.#read(lacking);
    if (typeof found === "string") return found;
    if (found.every((grain) => grain === null)) void this.#skipEmpty();
    const writes = dataRuns(found).map(({ at, data }) =>
      this.#target.write((lacking.firstGrain + at) * grainBytes, data),
    );
    for (const done of await Promise.all(writes)) {
      if (done.ok) continue;
      return done.fault.code === "no_space"
        ? "the bricks are full: add one, or delete something"
        : "the cluster cannot store it now, and tries again";
    }
    return "";
  }

  /**
   * Moves past an empty stretch in one step. Fetching 1 TiB of nothing takes a million requests.
   */
  async #skipEmpty(): Promise<void> {
    if (this.#isSkipping || this.#backup === null) return;
    this.#isSkipping = true;
    const asked = this.#backup.then((backup) => backup.nextData(this.#here.upTo));
    // The fetches go on meanwhile, and they report any error.
    const next = await this.#inTime(asked).catch(() => 0);
    this.#isSkipping = false;
    if (this.#ended || next <= this.#here.upTo) return;
    this.#here.skipTo(next);
    this.#next = Math.max(this.#next, this.#here.upTo);
    if (this.#here.upTo === this.#here.endGrain) this.#note();
  }

  /** Trims grains that an earlier attachment restored off both ends. Null if none is left. */
  async #lackingOf({ firstGrain, count }: Run): Promise<Run | null> {
    const reply = await new Promise<MapLookupReply | null>((resolve) => {
      const lookup = new Lookup(firstGrain, count, () => !this.#ended, resolve);
      this.#target.attached.linkOf(firstGrain).lookup(lookup);
    });
    let first = firstGrain;
    let end = firstGrain + count;
    while (first < end && reply?.grains.has(first)) first += 1;
    while (first < end && reply?.grains.has(end - 1)) end -= 1;
    return first === end ? null : { firstGrain: first, count: end - first };
  }

  /** Reads grains from the backup, or returns an error message. */
  async #read({ firstGrain, count }: Run): Promise<(Buffer | null)[] | string> {
    this.#backup ??= this.#deps.backups.open(this.#attached.record);
    const opened = this.#backup;
    try {
      const read = opened.then((backup) => backup.read(firstGrain, count));
      const grains = await this.#inTime(read);
      const isWhole = grains.every((grain) => grain === null || grain.length === grainBytes);
      if (isWhole && grains.length === count) return grains;
      return "what came from the repository has the wrong length";
    } catch (error) {
      if (this.#backup === opened) this.#backup = null;
      return error instanceof Error ? error.message : String(error);
    }
  }

  #inTime<Value>(answer: Promise<Value>): Promise<Value> {
    return new Promise((resolve, reject) => {
      const late = () => reject(new Error("the repository does not answer"));
      const timer = this.#clock.after(answerMsMax, late);
      answer.then(resolve, reject).finally(() => timer.cancel());
    });
  }

  // Reporting progress to the control plane.

  #noteLater(): void {
    this.#noteTimer = this.#clock.after(noteEveryMs, () => {
      this.#note();
      this.#noteLater();
      this.#startFetches();
    });
  }

  /** Reports progress if the cluster state shows another value, so lost reports are resent. */
  #note(): void {
    const { record, epoch } = this.#attached;
    const { restore, uuid } = record;
    if (restore === undefined) return;
    const doneBytes = Math.min(this.#here.upTo * grainBytes, restore.sizeBytes);
    const fault = this.#awaitsConversion()
      ? conversionWaitText
      : this.#fault.slice(0, restoreFaultMax);
    if (doneBytes === restore.doneBytes && fault === restore.fault) return;
    this.#deps.submit({ type: "noteRestore", uuid, epoch, doneBytes, fault });
  }
}

/** Groups consecutive non-zero grains into runs, each with its starting index. */
function dataRuns(grains: readonly (Buffer | null)[]): { at: number; data: Buffer[] }[] {
  const runs: { at: number; data: Buffer[] }[] = [];
  for (const [at, bytes] of grains.entries()) {
    if (bytes === null) continue;
    const last = runs.at(-1);
    if (last !== undefined && last.at + last.data.length === at) last.data.push(bytes);
    else runs.push({ at, data: [bytes] });
  }
  return runs;
}
