import { isDeepStrictEqual } from "node:util";
import {
  type ClusterState,
  grainsPerShardRun,
  type VolumeRecord,
} from "../../cluster/cluster-state.ts";
import { isLasting } from "../../cluster/placement/failure-domain.ts";
import {
  type RestoreDamage,
  restoreFaultMax,
  unrestoredGrains,
} from "../../cluster/records/restore.ts";
import type { BackupGrain, VolumeBackup } from "../../cluster/snapshot-source.ts";
import { hostsSpaceText, mayWriteInBackground } from "../../cluster/space/background.ts";
import { mayTake } from "../../cluster/space/brick-space.ts";
import { changesForm, widthOf } from "../../cluster/volume-codes.ts";
import type { MapLookupReply } from "../../map/messages/map-messages.ts";
import { sizeText } from "../../metrics/size-text.ts";
import type { Clock, TimerHandle } from "../../platform/platform.ts";
import { grainBytes } from "../../sizes.ts";
import type { AttachedVolume, GatewayDeps } from "../gateway/attached-volume.ts";
import type { Gateway } from "../gateway/gateway.ts";
import type { Restoring } from "../gateway/restoring.ts";
import { Lookup } from "../gateway/shard-link.ts";
import { backupGateway, backupRecord } from "./backup-gateway.ts";
import { DamagedGrains } from "./damaged-grains.ts";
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
  readonly damage?: RestoreDamage;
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
/** Retries of damaged grains that no host waits for back off, since stores charge for reads. */
const retryDamagedMsMax = 600_000;

interface Run {
  readonly firstGrain: number;
  readonly count: number;
}

interface LackingRun extends Run {
  /** Whether the grain was restored earlier, so that damage in the backup no longer matters. */
  isStored(grain: number): boolean;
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
 *
 * Damaged grains are passed over and retried: a pack may be missing only because the repository is
 * still being copied. They are marked as lost only once an operator has accepted that.
 */
export class VolumeRestore implements Restoring {
  readonly #deps: RestoreDeps;
  readonly #attached: AttachedVolume;
  /** The gateway that writes the restored data to a layer under the volume. */
  readonly #target: Gateway;
  /** The grains that were fetched, including those in `#damaged`. */
  readonly #here: RestoredGrains;
  readonly #damaged: DamagedGrains;
  readonly #waiters = new Map<number, Waiter[]>();
  /** Grains that commands wait for and that are not being fetched yet, oldest first. */
  readonly #asked = new Set<number>();
  readonly #onTheirWay = new Set<number>();
  readonly #streams: Run[] = [];
  /** The background cursor. Grains before it are restored, in flight or requested on demand. */
  #next: number;
  /** The cursor of the retry of damaged grains, which follows the background cursor's pass. */
  #nextRetry = Number.POSITIVE_INFINITY;
  #retriedMs = 0;
  #retryDamagedMs = noteEveryMs;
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
    const damage = attached.record.restore?.damage;
    this.#here.skipTo(Math.ceil((damage?.passedBytes ?? 0) / grainBytes));
    this.#damaged = new DamagedGrains(damage?.ranges);
    this.#next = this.#here.upTo;
    this.#clock.soon(() => this.#startFetches());
    this.#noteLater();
  }

  get #clock(): Clock {
    return this.#attached.platform.clock;
  }

  isHere(grain: number): boolean {
    return this.#here.has(grain) && !this.#damaged.has(grain);
  }

  bring(grain: number, isWanted: () => boolean, done: () => void): void {
    if (this.#ended || this.isHere(grain)) {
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
    const isBusy = this.#attached.commands.count > 0;
    if (this.#asked.size > 0 || this.#fetches >= (isBusy ? 1 : otherFetchesMax)) return null;
    // The cursor may have passed a grain that `#here` has since forgotten.
    if (this.#isMissing(this.#here.upTo)) this.#next = Math.min(this.#next, this.#here.upTo);
    while (this.#next < this.#here.endGrain && !this.#isMissing(this.#next)) this.#next += 1;
    if (this.#awaitsSpace()) return null;
    if (this.#next >= this.#here.endGrain) return this.#retryRun();
    const run = this.#missingFrom(this.#next, fetchGrainsMax);
    this.#next += run.count;
    return run;
  }

  #retryRun(): Run | null {
    const grain = this.#damaged.nextFrom(this.#nextRetry);
    if (grain === null || this.#onTheirWay.has(grain)) return null;
    const run = this.#missingFrom(grain, fetchGrainsMax);
    this.#nextRetry = grain + run.count;
    this.#retriedMs = this.#clock.nowMs();
    return run;
  }

  /** Requests the damaged grains that commands wait for again, and all others when they are due. */
  #retryDamaged(): void {
    for (const [grain, waiters] of this.#waiters) {
      this.#waiters.set(
        grain,
        waiters.filter(({ isWanted }) => isWanted()),
      );
      if (!this.#onTheirWay.has(grain)) this.#asked.add(grain);
    }
    const isDue = this.#clock.nowMs() - this.#retriedMs >= this.#retryDamagedMs;
    if (!isDue && !this.#isLossAccepted) return;
    const isRetrying = this.#damaged.nextFrom(this.#nextRetry) !== null;
    if (isRetrying || this.#damaged.nextFrom(0) === null) return;
    this.#nextRetry = 0;
    this.#retryDamagedMs = Math.min(2 * this.#retryDamagedMs, retryDamagedMsMax);
  }

  get #isLossAccepted(): boolean {
    return this.#attached.record.restore?.isLossAccepted === true;
  }

  #awaitsSpace(): boolean {
    const [state, { record }] = [this.#attached.state(), this.#attached];
    return awaitsConversion(state, record) || !mayWriteInBackground(state, record);
  }

  #missingFrom(firstGrain: number, countMax: number): Run {
    const toRunEnd = grainsPerShardRun - (firstGrain % grainsPerShardRun);
    const most = Math.min(countMax, fetchGrainsMax, toRunEnd);
    let count = 1;
    while (count < most && this.#isMissing(firstGrain + count)) count += 1;
    return { firstGrain, count };
  }

  #isMissing(grain: number): boolean {
    return !this.isHere(grain) && !this.#onTheirWay.has(grain);
  }

  // Fetching one range of grains.

  async #fetch(run: Run): Promise<void> {
    const grains = Array.from({ length: run.count }, (_, at) => run.firstGrain + at);
    for (const grain of grains) {
      this.#onTheirWay.add(grain);
      this.#asked.delete(grain);
    }
    this.#fetches += 1;
    const outcome = await this.#bringRun(run);
    this.#fetches -= 1;
    for (const grain of grains) this.#onTheirWay.delete(grain);
    if (this.#ended) return;
    this.#fault = typeof outcome === "string" ? outcome : "";
    if (typeof outcome === "string") this.#tryLater(grains);
    else
      this.#arrived(
        grains,
        outcome.filter((grain) => !this.isHere(grain)),
      );
    this.#startFetches();
  }

  #arrived(grains: readonly number[], damaged: readonly number[]): void {
    this.#damaged.noteFetch(grains[0]!, grains.length, damaged);
    for (const grain of grains) {
      // The cached map record predates the restored data.
      this.#attached.map.outdate(grain);
      this.#here.add(grain);
    }
    for (const grain of grains) if (!damaged.includes(grain)) this.#wake(grain);
    const isPassed = this.#here.upTo === this.#here.endGrain;
    if (isPassed && this.#damaged.nextFrom(0) === null) this.#note();
  }

  #tryLater(grains: readonly number[]): void {
    for (const grain of grains) if (this.#waiters.has(grain)) this.#asked.add(grain);
    this.#next = this.#here.upTo;
    if (this.#damaged.has(grains[0]!)) this.#nextRetry = Math.min(this.#nextRetry, grains[0]!);
    if (this.#isPausing) return;
    this.#isPausing = true;
    this.#clock.after(retryMs, () => {
      this.#isPausing = false;
      this.#startFetches();
    });
  }

  /** Restores a range of grains. Returns those that stay damaged, or an error message. */
  async #bringRun(run: Run): Promise<number[] | string> {
    const lacking = await this.#lackingOf(run);
    if (lacking === null || this.#ended) return [];
    const found = await this.#read(lacking);
    if (typeof found === "string") return found;
    if (found.every((grain) => grain === null)) void this.#skipEmpty();
    const writes = dataRuns(found).map(({ at, data }) =>
      this.#target.write((lacking.firstGrain + at) * grainBytes, data),
    );
    const damaged = found
      .flatMap((grain, at) => (grain === "damaged" ? lacking.firstGrain + at : []))
      .filter((grain) => !lacking.isStored(grain));
    const lost = this.#isLossAccepted ? damaged.splice(0) : [];
    writes.push(...lost.map((grain) => this.#target.markLost(grain * grainBytes, grainBytes)));
    for (const done of await Promise.all(writes)) {
      if (done.ok) continue;
      return done.fault.code === "no_space"
        ? "the bricks are full: add one, or delete something"
        : "the cluster cannot store it now, and tries again";
    }
    return damaged;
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
  async #lackingOf({ firstGrain, count }: Run): Promise<LackingRun | null> {
    const reply = await new Promise<MapLookupReply | null>((resolve) => {
      const lookup = new Lookup(firstGrain, count, () => !this.#ended, resolve);
      this.#target.attached.linkOf(firstGrain).lookup(lookup);
    });
    const isStored = (grain: number) => reply?.grains.has(grain) === true;
    let first = firstGrain;
    let end = firstGrain + count;
    while (first < end && isStored(first)) first += 1;
    while (first < end && isStored(end - 1)) end -= 1;
    return first === end ? null : { firstGrain: first, count: end - first, isStored };
  }

  /** Reads grains from the backup, or returns an error message. */
  async #read({ firstGrain, count }: Run): Promise<BackupGrain[] | string> {
    this.#backup ??= this.#deps.backups.open(this.#attached.record);
    const opened = this.#backup;
    try {
      const read = opened.then((backup) => backup.read(firstGrain, count));
      const grains = await this.#inTime(read);
      const isWhole = grains.every(
        (grain) => !Buffer.isBuffer(grain) || grain.length === grainBytes,
      );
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
      this.#retryDamaged();
      this.#startFetches();
    });
  }

  /** Reports progress if the cluster state shows another value, so lost reports are resent. */
  #note(): void {
    const { record, epoch } = this.#attached;
    const { restore, uuid } = record;
    if (restore === undefined) return;
    const passedBytes = Math.min(this.#here.upTo * grainBytes, restore.sizeBytes);
    const { ranges } = this.#damaged;
    const damage = ranges.length === 0 ? undefined : { ranges, passedBytes };
    const doneBytes = Math.min(passedBytes, ranges[0]?.[0] ?? passedBytes);
    // A paused restore retries only what hosts wait for, so any other error is out of date.
    const isIdle = this.#awaitsSpace() && this.#waiters.size === 0;
    // Coding or compression may free space, but otherwise only an operator can.
    const needsOperator = !changesForm(record) && doneBytes < restore.sizeBytes;
    const pause = needsOperator ? spaceText(record, restore.sizeBytes - doneBytes) : "";
    const fault = isIdle ? pause : this.#fault.slice(0, restoreFaultMax);
    const noted = [restore.doneBytes, restore.fault, restore.damage];
    if (isDeepStrictEqual([doneBytes, fault, damage], noted)) return;
    this.#deps.submit({
      type: "noteRestore",
      uuid,
      epoch,
      doneBytes,
      fault,
      ...(damage && { damage }),
    });
  }
}

function spaceText({ restore, copies }: VolumeRecord, leftBytes: number): string {
  const neededBytes = copies * Math.min(leftBytes, restore?.dataBytes ?? leftBytes);
  return `it needs up to ${sizeText(neededBytes)} more, as ${hostsSpaceText}: add a brick, or delete something`;
}

/** Data arrive as copies. If those filled the bricks, hosts and the conversion would stop. */
export function awaitsConversion(state: ClusterState, volume: VolumeRecord): boolean {
  if (!changesForm(volume)) return false;
  const bricks = Object.values(state.bricks).filter(isLasting);
  const open = bricks.filter((brick) => mayTake(brick, "background"));
  return open.length < Math.min(bricks.length, widthOf(volume));
}

/** Groups consecutive non-zero grains into runs, each with its starting index. */
function dataRuns(grains: readonly BackupGrain[]): { at: number; data: Buffer[] }[] {
  const runs: { at: number; data: Buffer[] }[] = [];
  for (const [at, bytes] of grains.entries()) {
    if (!Buffer.isBuffer(bytes)) continue;
    const last = runs.at(-1);
    if (last !== undefined && last.at + last.data.length === at) last.data.push(bytes);
    else runs.push({ at, data: [bytes] });
  }
  return runs;
}
