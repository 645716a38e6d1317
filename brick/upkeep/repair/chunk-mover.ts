import { assert } from "../../assert.ts";
import { chunkMarkMessage } from "../../chunk/mark-messages.ts";
import { brickOf, type ClusterState, isReachable } from "../../cluster/cluster-state.ts";
import { backgroundShareOf } from "../../cluster/records/settings.ts";
import { type Hint, hintsMax } from "../../map/messages/entry-tail.ts";
import { isReleased } from "../../map/replica/grain-records.ts";
import { mayListUnasked } from "../../map/replica/latest-holders.ts";
import type { Replica } from "../../map/replica/replica-state.ts";
import { proposeHints } from "../../map/replica/upkeep-changes.ts";
import type { TableEntry } from "../../map/table/cached-records.ts";
import { holdersMax } from "../../map/table/grain.ts";
import type { Platform } from "../../platform/platform.ts";
import type { TimeShare } from "../../platform/time-share.ts";
import type { Calls } from "../../rpc/calls.ts";
import { type BrickNumber, MiB } from "../../sizes.ts";
import { commitsInView } from "../walk/commit-wait.ts";
import { fittingHints } from "../walk/fitting-hints.ts";
import { type Page, runTasks } from "../walk/map-walk.ts";
import {
  type CopyOutcome,
  type CopyUrgency,
  chunkCopyMessage,
  copyChunksMax,
  type WantedChunk,
} from "./copy-messages.ts";
import { RebuildGate } from "./rebuild-gate.ts";

/** Chunks move in batches of at most `copyChunksMax` and this size, several at a time. */
const batchBytesMax = 2 * MiB;
const batchesInFlightMax = 4;
assert(copyChunksMax <= hintsMax);

/** A plan to copy a chunk or a fragment to other bricks, and record that in the address map. */
export interface Relocation extends WantedChunk {
  /** Bricks that get a new copy. Empty if there are enough copies and only the map must change. */
  readonly targets: readonly BrickNumber[];
  /** The bricks that keep their existing copy. */
  readonly kept: readonly BrickNumber[];
  /** True if the chunk will have all its copies, so that the map can drop its other locations. */
  readonly full: boolean;
}

/** A relocation for one map record. */
export interface Move {
  readonly entry: TableEntry;
  readonly to: Relocation;
}

/** What a cause of copies (copies/copy-rows.ts) adds to the moves of a page. */
export interface MoveWork<Planned extends Move> {
  readonly urgency: CopyUrgency;
  /** Called for each move that was tried. `bytes` were copied, even if it has failed. */
  moved(move: Planned, result: { readonly bytes: number; readonly done: boolean }): void;
}

export interface MoverDeps {
  readonly platform: Platform;
  readonly calls: Calls;
  readonly state: () => ClusterState;
  readonly share: TimeShare;
}

/** The kept and new bricks that have a move's chunk, and whether they are all that it needs. */
interface Found {
  readonly move: Move;
  readonly holders: readonly BrickNumber[];
  readonly isComplete: boolean;
  /** The holders that were down, and so have not confirmed their copies. */
  readonly unasked: readonly BrickNumber[];
}

/** Whether a brick has a chunk: "listed" if it is down and in the map, null if it is silent. */
type Has = boolean | "listed" | null;

/** The answers of bricks about each move of a batch. */
type Answers<Answer> = Map<Move, Map<BrickNumber, Answer>>;

/**
 * Has the target bricks copy chunks, and then records the new copies in the address map. A batch
 * takes one request to each brick and one map entry for each branch, so the cost of messages and
 * flushes is not paid for each chunk.
 */
export class ChunkMover {
  readonly #deps: MoverDeps;
  readonly #gate: RebuildGate;

  constructor(deps: MoverDeps) {
    this.#deps = deps;
    this.#gate = new RebuildGate({
      clock: deps.platform.clock,
      share: () => backgroundShareOf(deps.state()),
      servedCount: () => deps.share.servedCount,
      areHostsBusy: () => deps.share.areHostsBusy,
    });
  }

  /** Carries out the moves of a page. False if the page has to be planned again. */
  async move<Planned extends Move>(
    page: Page,
    moves: readonly Planned[],
    work: MoveWork<Planned>,
  ): Promise<boolean> {
    let isPutOff = false;
    const areStarted = await runTasks(page, inBatches(moves), batchesInFlightMax, async (batch) => {
      if (!(await this.#moveBatch(page, batch, work))) isPutOff = true;
    });
    return areStarted && !isPutOff;
  }

  /** False if some moves have been put off. They are planned anew, as the map may change. */
  async #moveBatch<Planned extends Move>(
    { replica, noteError, mayGoOn }: Page,
    moves: readonly Planned[],
    work: MoveWork<Planned>,
  ): Promise<boolean> {
    // Read the GC epoch before any request, so that every brick's protection starts no earlier.
    const { gcEpoch } = this.#deps.state();
    const copy = () =>
      askBricks(
        moves,
        ({ to }) => to.targets,
        (target, some) => this.#copy(target, some, work.urgency, gcEpoch),
      );
    const isRebuild = work.urgency === "repair" && moves.some(({ to }) => to.targets.length > 0);
    let copies = await (isRebuild ? this.#gate.run(copy) : copy());
    // Planning the page anew would repeat its failed moves, and later pages might never be reached.
    while (copies === null && mayGoOn()) copies = await this.#gate.run(copy);
    if (copies === null) return false;
    const targetsWith = (move: Move, ...wanted: CopyOutcome[]) =>
      move.to.targets.filter((target) => wanted.includes(copies.get(move)!.get(target)!));
    const isPutOff = (move: Move) => targetsWith(move, "later").length > 0;
    const tried = moves.filter((move) => !isPutOff(move) || targetsWith(move, "copied").length > 0);
    const has = await askBricks(
      tried,
      ({ to }) => to.kept,
      (brick, some) => this.#protect(replica, brick, some, gcEpoch),
    );
    const found = tried.flatMap(
      (move) => foundOf(move, targetsWith(move, "copied", "present"), has.get(move)!) ?? [],
    );
    const done = await this.#record(replica, found, gcEpoch);
    for (const move of tried) {
      if (!done.has(move) && isReleased(replica, move.entry, move.to.owner)) done.add(move);
      const bytes = targetsWith(move, "copied").length * move.to.chunkBytes;
      work.moved(move, { bytes, done: done.has(move) });
    }
    const [failed] = moves.flatMap((move) => (done.has(move) ? [] : targetsWith(move, "failed")));
    if (failed !== undefined) noteError(`a chunk could not be copied to brick ${failed}`);
    return !moves.some(isPutOff);
  }

  /** Names the bricks that have the chunks in the map. Returns the moves that are complete. */
  async #record(replica: Replica, found: readonly Found[], gcEpoch: number): Promise<Set<Move>> {
    // Until a chunk has all its copies, keep draining bricks in the map: reads may need them.
    const atSources = await askBricks(
      found.flatMap(({ move, isComplete }) => (isComplete ? [] : move)),
      ({ to }) => to.sources,
      (brick, some) => this.#protect(replica, brick, some, gcEpoch),
    );
    const known = found.filter(
      ({ move }) => ![...(atSources.get(move)?.values() ?? [])].includes(null),
    );
    const done = new Set<Move>();
    const byBranch = Map.groupBy(known, ({ move }) => move.entry.branch);
    const recorded = [...byBranch].map(async ([branch, some]) => {
      const unaskedIn = new Map<Hint, BrickNumber[]>();
      const planned = some.map(({ move, holders, unasked }) => {
        const has = atSources.get(move) ?? new Map<BrickNumber, Has>();
        const sources = move.to.sources.filter((brick) => has.get(brick));
        const named = [...new Set([...holders, ...sources])].slice(0, holdersMax);
        const { grain, generation } = move.entry;
        const { key, owner } = move.to;
        const hint = { grain, generation, key: Buffer.from(key), owner, holders: named };
        unaskedIn.set(hint, [...unasked, ...unaskedOf(has)]);
        return hint;
      });
      const hints = fittingHints(replica, this.#deps.state(), branch, planned);
      const { promise, resolve } = Promise.withResolvers<void>();
      const hasAnswered = (hint: Hint, brick: BrickNumber) => !unaskedIn.get(hint)!.includes(brick);
      if (hints.length === 0) return;
      if (!proposeHints(replica, { branch, hints, hasAnswered }, gcEpoch, resolve)) return;
      if (!(await commitsInView(this.#deps.platform.clock, replica, promise))) return;
      for (const [at, { move, isComplete }] of some.entries()) {
        if (isComplete && hints.includes(planned[at]!)) done.add(move);
      }
    });
    await Promise.all(recorded);
    return done;
  }

  /** Has the brick protect the chunks from GC as of `gcEpoch`, and says which it has. */
  async #protect(
    replica: Replica,
    brick: BrickNumber,
    moves: readonly Move[],
    gcEpoch: number,
  ): Promise<Has[]> {
    if (!isReachable(brickOf(this.#deps.state(), brick))) {
      return moves.map(({ entry, to }) => mayListUnasked(replica, entry, to, brick) && "listed");
    }
    const marks = { gcEpoch, source: "other", chunks: moves.map(({ to }) => to) } as const;
    const has = await this.#deps.calls.request(brick, chunkMarkMessage, marks);
    return moves.map((_, at) => has?.[at] ?? null);
  }

  async #copy(
    target: BrickNumber,
    moves: readonly Move[],
    urgency: CopyUrgency,
    gcEpoch: number,
  ): Promise<CopyOutcome[]> {
    const chunks = moves.map(({ to }) => to);
    const outcomes = await this.#deps.calls.request(target, chunkCopyMessage, {
      chunks,
      gcEpoch,
      urgency,
      areHostsBusy: this.#deps.share.areHostsBusy,
    });
    return moves.map((_, at) => outcomes?.[at] ?? "failed");
  }
}

/** Null if the map must stay as it is: no copy was made, or a kept brick has not answered. */
function foundOf(
  move: Move,
  made: readonly BrickNumber[],
  has: ReadonlyMap<BrickNumber, Has>,
): Found | null {
  const { to } = move;
  if (made.length === 0 && to.targets.length > 0) return null;
  if (to.kept.some((brick) => has.get(brick) === null)) return null;
  const holders = [...to.kept.filter((brick) => has.get(brick)), ...made];
  const isComplete = to.full && holders.length === to.kept.length + to.targets.length;
  return { move, holders, isComplete, unasked: unaskedOf(has) };
}

function unaskedOf(has: ReadonlyMap<BrickNumber, Has>): BrickNumber[] {
  return [...has.keys()].filter((brick) => has.get(brick) === "listed");
}

function inBatches<Planned extends Move>(moves: readonly Planned[]): Planned[][] {
  const batches: Planned[][] = [];
  let bytes = batchBytesMax;
  for (const move of moves) {
    if (bytes >= batchBytesMax || batches.at(-1)!.length >= copyChunksMax) {
      batches.push([]);
      bytes = 0;
    }
    batches.at(-1)!.push(move);
    bytes += move.to.chunkBytes;
  }
  return batches;
}

/** Asks each brick once, about all the moves that concern it. */
async function askBricks<Answer>(
  moves: readonly Move[],
  bricksOf: (move: Move) => readonly BrickNumber[],
  ask: (brick: BrickNumber, moves: readonly Move[]) => Promise<Answer[]>,
): Promise<Answers<Answer>> {
  const answers: Answers<Answer> = new Map(moves.map((move) => [move, new Map()]));
  const asked = [...new Set(moves.flatMap(bricksOf))].map(async (brick) => {
    const its = moves.filter((move) => bricksOf(move).includes(brick));
    for (const [at, answer] of (await ask(brick, its)).entries())
      answers.get(its[at]!)!.set(brick, answer);
  });
  await Promise.all(asked);
  return answers;
}
