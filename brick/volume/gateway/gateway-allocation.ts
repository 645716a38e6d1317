import { grainsPerShardRun } from "../../cluster/cluster-state.ts";
import { lookupGrainsMax, type MapLookupReply } from "../../map/messages/map-messages.ts";
import type { Extent } from "../../map/table/grain.ts";
import { KeyedTurns } from "../../platform/keyed-turns.ts";
import { nextTurn } from "../../platform/pause.ts";
import { grainBytes } from "../../sizes.ts";
import type { VolumeAllocation } from "../volume.ts";
import { AllocationRuns } from "./allocation-runs.ts";
import type { AttachedVolume } from "./attached-volume.ts";
import type { CrossShardWrites } from "./cross-shard-writes.ts";
import { type Origin, unavailable } from "./operation.ts";
import { Lookup, type ShardLink } from "./shard-link.ts";

/**
 * One answer looks up at most `grainsMax` grains, and stops once it has seen `extentsMax` extents.
 * If all of them are empty, it asks each shard once how far that goes on.
 */
const grainsMax = 64 * grainsPerShardRun;
const extentsMax = 1024;
/** The number of parallel look-ups while scanning empty space. */
const lookupsMax = 16;
/**
 * QEMU asks for one run at a time, so a query for one run first looks up only so many grains, and
 * then this many times more with each step. Its cost then follows the length of the run.
 */
const reachGrainsFirst = 4;
const reachGrowth = 4;
/** How much written data an answer describes, if its query is not part of a scan. */
const probeBytes = 16 * grainBytes;
const endsMax = 32;
/**
 * The look-ups of all queries together, at one shard. A query can take 15 ms of CPU time, so
 * hundreds at once would cost the brick its lease.
 */
const shardLookupsMax = 4;

const noGrains: ReadonlyMap<number, readonly Extent[]> = new Map();

/** Splits a range of grains at shard boundaries, and returns the first `countMax` spans. */
function shardRunsFrom(
  grain: number,
  endGrain: number,
  countMax: number,
): { grain: number; count: number }[] {
  const spans: { grain: number; count: number }[] = [];
  for (let at = grain; at < endGrain && spans.length < countMax;) {
    const count = Math.min(grainsPerShardRun - (at % grainsPerShardRun), endGrain - at);
    spans.push({ grain: at, count });
    at += count;
  }
  return spans;
}

/** Answers which parts of an attached volume are written (GET LBA STATUS). */
export class Allocations {
  readonly #attached: AttachedVolume;
  readonly #crossShardWrites: CrossShardWrites;
  /** The abort functions of all queries that are waiting. */
  readonly #waits = new Set<() => void>();
  /** Where the first runs of the last answers ended. Scans go on there. */
  readonly #ends = [0];
  readonly #turns = new KeyedTurns(shardLookupsMax);

  constructor(attached: AttachedVolume, crossShardWrites: CrossShardWrites) {
    this.#attached = attached;
    this.#crossShardWrites = crossShardWrites;
  }

  end(): void {
    for (const giveUp of this.#waits) giveUp();
  }

  /**
   * Reports which parts of the range are mapped, from its start. The answer may cover less than the
   * range: it stops after `runsMax` runs or a bounded number of look-ups.
   *
   * The command has no length, and qemu-nbd sends it before every read. So a query for one run at a
   * random place first probes a short range, which spares the look-ups and the wait for far writes.
   */
  async run(
    offsetBytes: number,
    lengthBytes: number,
    runsMax: number,
    origin: Origin,
  ): Promise<VolumeAllocation> {
    const attached = this.#attached;
    const deadlineMs = attached.nowMs() + attached.options.operationDeadlineMs;
    const scan = (bytes: number) => this.#scan(offsetBytes, bytes, runsMax, origin, deadlineMs);
    const probes = runsMax === 1 && !this.#ends.includes(offsetBytes) && lengthBytes > probeBytes;
    let reply = await scan(probes ? probeBytes : lengthBytes);
    const first = reply.ok ? reply.runs[0] : undefined;
    if (probes && first?.lengthBytes === probeBytes && !first.mapped)
      reply = await scan(lengthBytes);
    if (reply.ok) this.#ends.push(offsetBytes + (reply.runs[0]?.lengthBytes ?? 0));
    if (this.#ends.length > endsMax) this.#ends.shift();
    return reply;
  }

  async #scan(
    offsetBytes: number,
    lengthBytes: number,
    runsMax: number,
    origin: Origin,
    deadlineMs: number,
  ): Promise<VolumeAllocation> {
    const asked = { task: origin.task ?? null, portal: origin.portal ?? null };
    const list = new AllocationRuns(offsetBytes, lengthBytes, runsMax);
    const readableBytes = Math.min(lengthBytes, grainsMax * grainBytes);
    if (!(await this.#whenReadable(offsetBytes, readableBytes, deadlineMs))) {
      return { ok: false, fault: unavailable("a write or a shard before it did not end in time") };
    }
    if (this.#attached.restoring !== null) list.addUnknownRest();
    // Do not scan past the range that was waited for: a cross-shard write may be unfinished there,
    // so the look-up replies must not be cached.
    const readableEnd = Math.ceil((offsetBytes + readableBytes) / grainBytes);
    let extents = 0;
    let parallel = 1;
    let reachGrains = runsMax === 1 ? reachGrainsFirst : grainsMax;
    let hasAsked = false;
    while (!list.done && extents < extentsMax) {
      const next = Math.floor(list.atBytes / grainBytes);
      const emptyCount = this.#attached.map.emptyUntil(next) - next;
      if (emptyCount > 0) {
        list.addReply(next, { coveredCount: emptyCount, grains: noGrains });
        continue;
      }
      if (next >= readableEnd) break;
      if (origin.task?.cancelled) return { ok: false, fault: { code: "cancelled" } };
      hasAsked = true;
      const spans = shardRunsFrom(next, Math.min(readableEnd, next + reachGrains), parallel);
      reachGrains *= reachGrowth;
      const replies = await Promise.all(
        spans.map(({ grain, count }) => this.#lookup(grain, count, deadlineMs)),
      );
      for (const [index, { grain, count }] of spans.entries()) {
        const reply = replies[index]!;
        if (reply === null) return { ok: false, fault: this.#attached.endFault() };
        for (const found of reply.grains.values()) extents += found.length;
        list.addReply(grain, reply);
        // Unwritten ranges tend to be long and span many shards, so scan them in parallel.
        parallel = reply.grains.size === 0 ? lookupsMax : 1;
        if (reply.coveredCount < count) break;
      }
    }
    if (hasAsked && extents === 0 && !list.done) {
      await this.#addEmptyStretch(list, offsetBytes + lengthBytes, deadlineMs);
    }
    await new Promise<void>((resolve) => this.#attached.hold.answer(resolve));
    const leased = await this.#whenLeased(deadlineMs);
    if (!leased) return { ok: false, fault: this.#attached.endFault() };
    const refusal = this.#attached.refusalNow(asked, "read");
    return refusal === null ? { ok: true, runs: list.runs } : { ok: false, fault: refusal };
  }

  /** Extends the list up to the next grain that any shard has a record of. On timeout, it stays. */
  async #addEmptyStretch(list: AllocationRuns, endBytes: number, deadlineMs: number) {
    const { map, record } = this.#attached;
    const first = list.atBytes / grainBytes;
    const count = Math.min(Math.ceil(endBytes / grainBytes) - first, lookupGrainsMax);
    if (count <= grainsPerShardRun) return;
    if (!(await this.#whenReadable(list.atBytes, count * grainBytes, deadlineMs))) return;
    const fill = map.beginFill(first, count);
    const emptyIn = async (shard: number) => {
      const link = this.#attached.linkTo(shard);
      const reply = await this.#inTurn(link, () => this.#ask(link, first, count, deadlineMs));
      return reply?.grains.size === 0 ? reply.coveredCount : 0;
    };
    const coveredCount = Math.min(...(await Promise.all(record.shards.map(emptyIn))));
    if (coveredCount > 0) map.endEmptyFill(fill, coveredCount);
    else map.endFill(fill, null);
    list.addReply(first, { coveredCount, grains: noGrains });
  }

  /** Waits for earlier writes to the range, including cross-shard ones. False on timeout. */
  #whenReadable(offsetBytes: number, lengthBytes: number, deadlineMs: number): Promise<boolean> {
    const { ranges } = this.#attached;
    return this.#inTime(deadlineMs, (end) => {
      const begin = () =>
        this.#crossShardWrites.whenClear([{ offsetBytes, lengthBytes }], () => end(true));
      const free = ranges.read(offsetBytes, offsetBytes + lengthBytes, begin);
      if (free === null) end(false);
      else if (free) begin();
    });
  }

  #whenLeased(deadlineMs: number): Promise<boolean> {
    if (this.#attached.leaseValid()) return Promise.resolve(true);
    return this.#inTime(deadlineMs, (end) => this.#attached.commands.whenLeased(() => end(true)));
  }

  /** Resolves with the value that `begin` reports, or false on timeout or when the gateway ends. */
  #inTime(deadlineMs: number, begin: (end: (done: boolean) => void) => void): Promise<boolean> {
    const { clock } = this.#attached.platform;
    return new Promise((resolve) => {
      const giveUp = () => end(false);
      const timer = clock.after(deadlineMs - clock.nowMs(), giveUp);
      const end = (done: boolean) => {
        timer.cancel();
        this.#waits.delete(giveUp);
        resolve(done);
      };
      this.#waits.add(giveUp);
      begin(end);
    });
  }

  /** Looks up consecutive grains of one shard. Resolves to null on timeout. */
  #lookup(grain: number, count: number, deadlineMs: number) {
    const { map } = this.#attached;
    const link = this.#attached.linkOf(grain);
    return this.#inTurn(link, async () => {
      const fill = map.beginFill(grain, count);
      const reply = await this.#ask(link, grain, count, deadlineMs);
      if (reply?.grains.size === 0) map.endEmptyFill(fill, reply.coveredCount);
      else map.endFill(fill, null);
      return reply;
    });
  }

  /** Each shard has its own queue, so one that does not answer holds up no query of the others. */
  #inTurn<Reply>({ shard }: ShardLink, lookUp: () => Promise<Reply>): Promise<Reply> {
    return this.#turns.run(String(shard), async () => {
      // A look-up on this brick may need no I/O, so let other work in first.
      await nextTurn(this.#attached.platform.clock);
      return lookUp();
    });
  }

  #ask(link: ShardLink, grain: number, count: number, deadlineMs: number) {
    const attached = this.#attached;
    const { commands } = attached;
    const sinceMs = deadlineMs - attached.options.operationDeadlineMs;
    const wanted = () => {
      commands.noteSlow("GET LBA STATUS", sinceMs, () => commands.shardWait(link.shard));
      return attached.nowMs() < deadlineMs;
    };
    return new Promise<MapLookupReply | null>((done) =>
      link.lookup(new Lookup(grain, count, wanted, done)),
    );
  }
}
