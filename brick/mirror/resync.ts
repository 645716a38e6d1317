import { hashBytes } from "../blake3.ts";
import { grainsPerShardRun } from "../cluster/cluster-state.ts";
import { type ByteRange, withoutRange } from "../cluster/records/loss-records.ts";
import { grainState } from "../cluster/snapshot-source.ts";
import { isZero } from "../is-zero.ts";
import { zeros } from "../memory/zero-block.ts";
import { grainBytes } from "../sizes.ts";
import type { Gateway } from "../volume/gateway/gateway.ts";
import { groupStored, splitWrite } from "../volume/gateway/split.ts";
import type { SnapshotReader } from "../volume/snapshot/snapshot-reader.ts";
import { MirrorFault, requestsMax, sessionMessage } from "./mirror-session.ts";
import type { RecordSender } from "./record-sender.ts";
import {
  askedMax,
  blockHashes,
  comparedBytes,
  decodeRun,
  decodeStates,
  encodeRequest,
  grainHashBytes,
  lookAt,
  readGrainsMax,
} from "./resync-messages.ts";

const runBytes = grainsPerShardRun * grainBytes;
const zeroGrain = zeros.subarray(0, grainBytes);
/** Candidates are collected from many runs, so that scattered changes take few round trips. */
const candidatesMax = 4096;
const allSame = Buffer.alloc(grainsPerShardRun, grainState.same);
const allEmpty = Buffer.alloc(grainsPerShardRun, grainState.empty);

export interface ResyncedVolume {
  /** The volume's index in the session. */
  readonly member: number;
  /** The primary's snapshot, compared with its bookmark. */
  readonly snapshot: SnapshotReader;
  /** Whether the secondary has a bookmark, and so may have changes of its own. */
  readonly hasOwnChanges: boolean;
  /** What the secondary has lost. It is compared even if it is unchanged. */
  readonly wanted: readonly ByteRange[];
  /** The volume's gateway if the hosts' writes are streamed, and otherwise null. */
  readonly streamed: Gateway | null;
}

interface PartResyncDeps extends ResyncedVolume {
  readonly stream: RecordSender;
  /** Runs `send` when the stream has space for a batch, and no other part is sending. */
  inTurn(send: () => Promise<void>): Promise<void>;
  /** This many more bytes have been compared. */
  progress(bytes: number): void;
}

/** A grain that may differ between the sites. */
interface Candidate {
  readonly grain: number;
  readonly isEmptyHere: boolean;
  readonly isEmptyThere: boolean;
  /** Neither site has changed it, so whatever the secondary can read of it is right. */
  readonly isUnchanged: boolean;
}

/** Neighbouring blocks that differ, as the primary's snapshot has them. */
interface Difference {
  readonly offsetBytes: number;
  readonly isZero: boolean;
  readonly blocks: Buffer[];
  lengthBytes: number;
  /** The snapshot has lost this range, which has no blocks. */
  readonly isLost?: true;
}

/**
 * Sends the 4 KiB blocks that differ between the sites. Only grains that have changed since either
 * site's bookmark are compared, by their hashes. So the first copy, the catch-up after an outage
 * and a failback are the same thing, and an interrupted one sends nothing twice.
 *
 * Several parts of the volumes are compared at once. Each takes a few round trips, and meanwhile
 * the hosts of a protected mirror wait.
 */
export async function resync(
  stream: RecordSender,
  volumes: readonly ResyncedVolume[],
  progress: PartResyncDeps["progress"],
): Promise<void> {
  const shared = { stream, progress, inTurn: turnsIn(stream) };
  const queues = volumes.map((volume) => partsOf({ ...volume, ...shared }));
  // The lanes begin at different volumes, because the search for a part may take round trips too.
  const compareParts = async (_: unknown, lane: number) => {
    const first = Math.floor((lane * queues.length) / requestsMax);
    for (const parts of [...queues.slice(first), ...queues.slice(0, first)]) {
      for await (const part of parts) await part.run();
    }
  };
  await Promise.all(Array.from({ length: requestsMax }, compareParts));
  await Promise.all(volumes.map(({ snapshot }) => confirmSnapshot(snapshot)));
}

/** Cuts what may differ in a volume into as many consecutive runs as one request may name. */
async function* partsOf(deps: PartResyncDeps) {
  const { sizeBytes } = deps.snapshot;
  const runCount = Math.ceil(sizeBytes / runBytes);
  for (let first = 0; first < runCount;) {
    deps.stream.session.check();
    const end = await equalRunsEnd(deps, first);
    if (end > first) {
      deps.progress(Math.min(sizeBytes, end * runBytes) - first * runBytes);
      first = end;
      continue;
    }
    const length = Math.min(askedMax, runCount - first);
    yield new PartResync(
      deps,
      Array.from({ length }, (_, at) => first + at),
    );
    first += length;
  }
}

/** Where the runs from `first` on end that are unchanged at both sites, or empty at both. */
async function equalRunsEnd(deps: PartResyncDeps, first: number): Promise<number> {
  const { snapshot, stream, member, hasOwnChanges, wanted } = deps;
  const ahead = wanted.filter(([, endBytes]) => endBytes > first * runBytes);
  for (const isFull of [false, true]) {
    let end = await snapshot.nextRun(first, isFull);
    if (!isFull) end = Math.min(end, ...ahead.map(([from]) => Math.floor(from / runBytes)));
    if (isFull || hasOwnChanges) {
      // A short stretch is not worth a round trip.
      if (end - first <= askedMax) continue;
      const reply = stream.session.ask(sessionMessage.skip, encodeRequest(member, [first], isFull));
      end = Math.min(end, decodeRun(await reply()));
    }
    if (end > first) return end;
  }
  return first;
}

function turnsIn(stream: RecordSender): PartResyncDeps["inTurn"] {
  const { link, session } = stream;
  let last = Promise.resolve();
  let sentBytes = 0;
  // One batch may always be on its way, or busy hosts could keep the resync from ever ending.
  const hasSpace = () =>
    stream.hasSpace(readGrainsMax * grainBytes) || link.acknowledgedBytes >= sentBytes;
  return (send) => {
    last = last.then(async () => {
      await session.until(hasSpace);
      session.check();
      const { changeCount } = stream;
      await send();
      if (stream.changeCount > changeCount) sentBytes = link.lengthBytes;
    });
    return last;
  };
}

async function confirmSnapshot(snapshot: SnapshotReader): Promise<void> {
  if (!(await snapshot.confirm())) throw new MirrorFault("its snapshot was deleted");
}

/** The resync of some consecutive runs of one volume. It has one request under way at most. */
class PartResync {
  readonly #deps: PartResyncDeps;
  readonly #runs: readonly number[];
  /** The offset up to which the part is compared. */
  #doneBytes: number;

  constructor(deps: PartResyncDeps, runs: readonly number[]) {
    this.#deps = deps;
    this.#runs = runs;
    this.#doneBytes = runs[0]! * runBytes;
  }

  async run(): Promise<void> {
    const { stream, snapshot } = this.#deps;
    stream.session.check();
    await this.#compareRuns(this.#runs);
    this.#reach(Math.min(snapshot.sizeBytes, (this.#runs.at(-1)! + 1) * runBytes));
  }

  #reach(offsetBytes: number): void {
    this.#deps.progress(offsetBytes - this.#doneBytes);
    this.#doneBytes = offsetBytes;
  }

  async #compareRuns(runs: readonly number[]): Promise<void> {
    const { snapshot, hasOwnChanges, wanted } = this.#deps;
    const ours = await lookAt(snapshot, runs, false);
    const theirs = hasOwnChanges ? await this.#lookAtSecondary(runs, false) : [];
    const changed = runs
      .map((run, at) => ({
        run,
        here: ours[at]!,
        own: theirs[at] ?? allSame,
        there: withWanted(theirs[at] ?? allSame, run, wanted),
      }))
      .filter(({ here, there }) => !here.equals(allSame) || !there.equals(allSame));
    if (changed.length === 0) return;
    const changedRuns = changed.map(({ run }) => run);
    const mappedThere = await this.#lookAtSecondary(changedRuns, true);
    // A deleted snapshot may look empty, and no later resync would undo the unmaps that follow.
    await confirmSnapshot(snapshot);
    const candidates: Candidate[] = [];
    for (const [at, { run, here, own, there }] of changed.entries()) {
      if (here.equals(allEmpty) && mappedThere[at]!.equals(allEmpty)) continue;
      const first = run * grainsPerShardRun;
      const count = Math.min(grainsPerShardRun, snapshot.sizeBytes / grainBytes - first);
      for (let index = 0; index < count; index += 1) {
        // `empty` is all that a look says of an unmapped grain, so it may be a change too.
        if (here[index] === grainState.same && there[index] === grainState.same) continue;
        const isEmptyHere = here[index] === grainState.empty;
        const isEmptyThere = mappedThere[at]![index] === grainState.empty;
        if (isEmptyHere && isEmptyThere) continue;
        const isUnchanged = own[index] === grainState.same && here[index] === grainState.same;
        candidates.push({ grain: first + index, isEmptyHere, isEmptyThere, isUnchanged });
      }
      if (candidates.length >= candidatesMax) await this.#compare(candidates.splice(0));
    }
    await this.#compare(candidates);
  }

  async #lookAtSecondary(runs: readonly number[], isFull: boolean): Promise<Buffer[]> {
    const { stream, member } = this.#deps;
    const reply = stream.session.ask(sessionMessage.look, encodeRequest(member, runs, isFull));
    return decodeStates(await reply(), runs.length);
  }

  /** The secondary hashes one batch while the primary sends the batch before it. */
  async #compare(candidates: readonly Candidate[]): Promise<void> {
    let next = this.#askForHashes(candidates.slice(0, askedMax));
    for (let first = 0; first < candidates.length; first += askedMax) {
      const hashes = await next();
      next = this.#askForHashes(candidates.slice(first + askedMax, first + 2 * askedMax));
      const end = Math.min(candidates.length, first + askedMax);
      for (let at = first; at < end; at += readGrainsMax) {
        const batch = candidates.slice(at, at + readGrainsMax);
        await this.#deps.inTurn(async () => this.#send(await this.#differencesIn(batch, hashes)));
        this.#reach(batch.at(-1)!.grain * grainBytes);
      }
    }
  }

  #askForHashes(batch: readonly Candidate[]): () => Promise<Map<number, Buffer>> {
    const { stream, member } = this.#deps;
    const mapped = batch.filter(({ isEmptyHere, isEmptyThere }) => !isEmptyHere && !isEmptyThere);
    const grains = mapped.map(({ grain }) => grain);
    if (grains.length === 0) return async () => new Map();
    const reply = stream.session.ask(sessionMessage.hash, encodeRequest(member, grains));
    return async () => {
      const hashes = await reply();
      if (hashes.length !== grains.length * grainHashBytes)
        throw new MirrorFault("the secondary's hashes are malformed");
      return new Map(grains.map((grain, at) => [grain, hashes.subarray(at * grainHashBytes)]));
    };
  }

  async #differencesIn(
    batch: readonly Candidate[],
    hashes: ReadonlyMap<number, Buffer>,
  ): Promise<Difference[]> {
    const filled = batch.filter(({ isEmptyHere }) => !isEmptyHere).map(({ grain }) => grain);
    const losses = new Map<number, ByteRange[]>();
    const read = await this.#deps.snapshot.read(filled, (grain, range) =>
      losses.set(grain, [...(losses.get(grain) ?? []), range]),
    );
    const differences: Difference[] = [];
    for (const { grain, isEmptyHere, isEmptyThere, isUnchanged } of batch) {
      const bytes = isEmptyHere ? zeroGrain : read.shift()!;
      if (losses.has(grain)) {
        const parts = aroundLosses(grain * grainBytes, bytes, losses.get(grain)!);
        differences.push(...parts.filter(({ isLost }) => !(isLost && isUnchanged)));
        continue;
      }
      const theirs = hashes.get(grain);
      const ours = theirs && blockHashes(bytes);
      for (let at = 0; at < grainBytes; at += comparedBytes) {
        const block = bytes.subarray(at, at + comparedBytes);
        const hashAt = (at / comparedBytes) * hashBytes;
        const hashEnd = hashAt + hashBytes;
        const isEqual = ours
          ? ours.compare(theirs, hashAt, hashEnd, hashAt, hashEnd) === 0
          : isEmptyThere && isZero(block);
        if (!isEqual) addBlock(differences, grain * grainBytes + at, block);
      }
    }
    return differences;
  }

  async #send(differences: readonly Difference[]): Promise<void> {
    const { streamed, stream, member } = this.#deps;
    if (streamed === null) {
      for (const { offsetBytes, lengthBytes, blocks, isLost } of differences) {
        if (isLost) stream.appendLost(member, offsetBytes, lengthBytes, 0);
        else this.#append(offsetBytes, blocks, 0);
      }
    } else await Promise.all(differences.map((range) => this.#sendCurrent(streamed, range)));
  }

  /** Sends what the range holds now. The snapshot's data could overwrite a newer write. */
  async #sendCurrent(gateway: Gateway, difference: Difference): Promise<void> {
    const { offsetBytes, lengthBytes, isLost } = difference;
    const { stream, member } = this.#deps;
    const { link, session } = stream;
    const place = `byte ${offsetBytes} of volume ${gateway.attached.record.name}`;
    const endBytes = offsetBytes + lengthBytes;
    let after = 0;
    let unsent: ByteRange[] = [];
    const locked = () => {
      after = link.lengthBytes;
    };
    await new Promise<void>((resolve) => {
      gateway.readBetweenWrites(offsetBytes, lengthBytes, locked, (read) => {
        if (read.ok) {
          this.#append(offsetBytes, read.buffers, after);
          read.release?.();
        } else if (isLost && read.fault.code === "lost" && read.fault.endBytes !== undefined) {
          // Hosts may have overwritten a part since the snapshot, and no mark may cover that.
          const [from, to] = [read.fault.offsetBytes, Math.min(endBytes, read.fault.endBytes)];
          stream.appendLost(member, from, to - from, after);
          unsent = withoutRange([[offsetBytes, endBytes]], [from, to]);
        } else session.end(`${place} cannot be read: ${read.fault.code}`);
        resolve();
      });
    });
    for (const [from, to] of unsent)
      await this.#sendCurrent(gateway, {
        ...difference,
        offsetBytes: from,
        lengthBytes: to - from,
      });
  }

  #append(offsetBytes: number, data: readonly Buffer[], after: number): void {
    const { stream, member } = this.#deps;
    for (const piece of groupStored(splitWrite(offsetBytes, data), grainBytes))
      stream.appendPiece(member, piece, after);
  }
}

/** The states of a run's grains, in which the wanted ones count as changed. */
function withWanted(states: Buffer, run: number, wanted: readonly ByteRange[]): Buffer {
  let marked = states;
  for (const [from, to] of wanted) {
    const first = Math.max(0, Math.floor((from - run * runBytes) / grainBytes));
    const end = Math.min(grainsPerShardRun, Math.ceil((to - run * runBytes) / grainBytes));
    if (first < end) marked = Buffer.from(marked).fill(grainState.changed, first, end);
  }
  return marked;
}

/** Losses need not end at blocks, so all that is left of their grain is sent without comparing. */
function aroundLosses(
  startBytes: number,
  grain: Buffer,
  losses: readonly ByteRange[],
): Difference[] {
  const placeOf = ([from, to]: ByteRange) => ({
    offsetBytes: from,
    lengthBytes: to - from,
    isZero: false,
  });
  const left = losses.reduce<ByteRange[]>(withoutRange, [[startBytes, startBytes + grainBytes]]);
  return [
    ...left.map((range) => {
      return {
        ...placeOf(range),
        blocks: [grain.subarray(range[0] - startBytes, range[1] - startBytes)],
      };
    }),
    ...losses.map((range) => ({ ...placeOf(range), blocks: [], isLost: true as const })),
  ];
}

function addBlock(differences: Difference[], offsetBytes: number, block: Buffer): void {
  const last = differences.at(-1);
  const next = { offsetBytes, lengthBytes: block.length, isZero: isZero(block), blocks: [block] };
  const follows = last !== undefined && last.offsetBytes + last.lengthBytes === offsetBytes;
  if (follows && !last.isLost && last.isZero === next.isZero) {
    last.blocks.push(block);
    last.lengthBytes += block.length;
  } else differences.push(next);
}
