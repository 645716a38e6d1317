import { grainsPerShardRun, runOf, shardOf } from "../../cluster/cluster-state.ts";
import { type GroupPart, groupPartsMax } from "../../map/messages/group.ts";
import type { MapLookupReply } from "../../map/messages/map-messages.ts";
import { grainBytes } from "../../sizes.ts";
import type { StoreHandle } from "../chunks/chunk-writer.ts";
import type { Piece } from "../piece.ts";
import { waitTexts } from "../wait-texts.ts";
import type { AttachedVolume } from "./attached-volume.ts";
import type { Range } from "./operation.ts";
import { Lookup, MapOperation, type MapOutcome, type ShardLink } from "./shard-link.ts";

/** The delay before retrying when the second shard could not accept its part of a write. */
const retryMs = 200;

/**
 * Moves the parts of a write that the first shard has committed on behalf of the second. It retries
 * for as long as the attachment lasts, because the write is already committed.
 *
 *     guarding ──chunks are kept──▶ delivering ──the other shard has them──▶ clearing ──▶ done
 *         ▲                            │
 *         └─────no space, too old──────┘
 */
class Handoff {
  readonly from: ShardLink;
  readonly parts: readonly GroupPart[];
  readonly done: (whole: boolean) => void;
  guards: StoreHandle[] = [];

  constructor(from: ShardLink, parts: readonly GroupPart[], done: (whole: boolean) => void) {
    this.from = from;
    this.parts = parts;
    this.done = done;
  }
}

/**
 * Atomic writes that span two map shards. Such a write commits whole at the first shard, which then
 * hands off the second shard's part before the write is answered. A gateway may die in between. So
 * before a new gateway accesses data just after a shard boundary, it asks the shard before that
 * boundary for pending handoffs.
 */
export class CrossShardWrites {
  readonly #attached: AttachedVolume;
  /** Shards known to hold no unfinished cross-shard writes from older attachments. */
  readonly #clear = new Set<number>();
  /** Commands that wait for a shard's unfinished cross-shard writes to complete, keyed by shard. */
  readonly #waiting = new Map<number, (() => void)[]>();
  readonly #handoffs = new Set<Handoff>();

  constructor(attached: AttachedVolume) {
    this.#attached = attached;
  }

  /** Whether it is certain that no unfinished cross-shard write covers these ranges. */
  isClear(ranges: readonly Range[]): boolean {
    return this.#shardsToAsk(ranges) === null;
  }

  /** What a command waits for in `whenClear`. */
  waitOf(ranges: readonly Range[]): string {
    const [shard] = this.#shardsToAsk(ranges) ?? [];
    return shard === undefined ? waitTexts.nothing : this.#attached.commands.shardWait(shard);
  }

  /** Whether this is an atomic write that spans two shards. */
  isCrossing({ offsetBytes, lengthBytes, whole }: Range): boolean {
    if (whole !== true) return false;
    const lastGrain = Math.ceil((offsetBytes + lengthBytes) / grainBytes) - 1;
    return this.#shardOf(Math.floor(offsetBytes / grainBytes)) !== this.#shardOf(lastGrain);
  }

  /** Runs the action once all cross-shard writes of older attachments have completed. */
  whenAllClear(action: () => void): void {
    const { shards } = this.#attached.record;
    const unclear = shards.length > 1 ? shards.filter((shard) => !this.#clear.has(shard)) : [];
    let waiting = unclear.length + 1;
    const ready = () => {
      waiting -= 1;
      if (waiting === 0) action();
    };
    for (const shard of unclear) this.#whenShardClear(shard, ready);
    ready();
  }

  /** Runs the action once the ranges have no unfinished cross-shard write, or on detach. */
  whenClear(ranges: readonly Range[], action: () => void): void {
    const shards = this.#shardsToAsk(ranges);
    if (shards === null) {
      action();
      return;
    }
    let waiting = shards.size;
    const ready = () => {
      waiting -= 1;
      if (waiting === 0) action();
    };
    for (const shard of shards) this.#whenShardClear(shard, ready);
  }

  /** Flags the parts of an atomic write that belong to a different shard than its first grain. */
  markHandoffs(parts: readonly GroupPart[]): readonly GroupPart[] {
    return parts.map((part) => ({ ...part, isHandoff: this.isHandoff(parts[0]!, part) }));
  }

  isHandoff(first: Pick<Piece, "grain">, part: Pick<Piece, "grain">): boolean {
    return this.#shardOf(part.grain) !== this.#shardOf(first.grain);
  }

  /** Moves committed parts to their own shard. `done` gets false if the attachment ends first. */
  handOff(from: ShardLink, parts: readonly GroupPart[], done: (whole: boolean) => void): void {
    const handoff = new Handoff(from, parts, done);
    this.#handoffs.add(handoff);
    this.#guard(handoff);
  }

  end(): void {
    for (const shard of [...this.#waiting.keys()]) this.#wake(shard);
    for (const handoff of [...this.#handoffs]) this.#end(handoff, false);
  }

  #shardOf(grain: number): number {
    return shardOf(this.#attached.record, grain);
  }

  /** The shards that may hold unfinished writes into these ranges: the one before each boundary. */
  #shardsToAsk(ranges: readonly Range[]): Set<number> | null {
    let shards: Set<number> | null = null;
    const shardCount = this.#attached.record.shards.length;
    for (const { offsetBytes, lengthBytes } of ranges) {
      const firstGrain = Math.floor(offsetBytes / grainBytes);
      const endRun = runOf(Math.ceil((offsetBytes + lengthBytes) / grainBytes) - 1) + 1;
      const inBeginning = firstGrain % grainsPerShardRun < groupPartsMax;
      const firstRun = Math.max(1, runOf(firstGrain) + (inBeginning ? 0 : 1));
      // Shards take turns along the volume, so `shardCount` boundaries already cover all of them.
      for (let run = firstRun; run < Math.min(endRun, firstRun + shardCount); run += 1) {
        const shard = this.#shardOf((run - 1) * grainsPerShardRun);
        if (shardCount > 1 && !this.#clear.has(shard)) (shards ??= new Set()).add(shard);
      }
    }
    return shards;
  }

  #whenShardClear(shard: number, action: () => void): void {
    const waiting = this.#waiting.get(shard);
    if (waiting !== undefined) {
      waiting.push(action);
      return;
    }
    this.#waiting.set(shard, [action]);
    this.#askForHandoffs(shard);
  }

  #askForHandoffs(shard: number): void {
    const link = this.#attached.linkTo(shard);
    const wanted = () => !this.#attached.isEnded();
    const done = (reply: MapLookupReply | null) => {
      if (reply === null) {
        this.#wake(shard);
        return;
      }
      const parts = handoffParts(reply);
      if (parts.length > 0) {
        this.handOff(link, parts, (whole) => {
          if (whole) this.#askForHandoffs(shard);
        });
        return;
      }
      this.#clear.add(shard);
      this.#wake(shard);
    };
    link.lookup(new Lookup(0, groupPartsMax, wanted, done, { isHandoff: true }));
  }

  #wake(shard: number): void {
    const waiting = this.#waiting.get(shard) ?? [];
    this.#waiting.delete(shard);
    for (const action of waiting) action();
  }

  /**
   * Protects the chunks from GC until the second shard references them. The first shard's map keeps
   * them alive meanwhile, but the second shard rejects a reference whose protection is two GC
   * epochs old. They are then protected again (docs/internals/garbage.md;
   * test/sim/rules/garbage.test.ts).
   */
  #guard(handoff: Handoff): void {
    const chunks = new Map<GroupPart, GroupPart>();
    let gcEpoch = Number.POSITIVE_INFINITY;
    handoff.guards = handoff.parts.map((part) =>
      this.#attached.writer.guard({ ...part, key: part.key! }, (guarded) => {
        chunks.set(part, { ...part, holders: guarded.holders, isHandoff: false });
        gcEpoch = Math.min(gcEpoch, guarded.gcEpoch);
        if (chunks.size < handoff.parts.length) return;
        const parts = handoff.parts.map((part) => chunks.get(part)!);
        this.#deliver(handoff, parts, gcEpoch);
      }),
    );
  }

  #deliver(handoff: Handoff, parts: readonly GroupPart[], gcEpoch: number): void {
    const { grain } = parts[0]!;
    this.#submit(handoff, this.#attached.linkOf(grain), parts, gcEpoch, () =>
      this.#removeFromFirst(handoff),
    );
  }

  #removeFromFirst(handoff: Handoff): void {
    const nothing = { chunkSector: 0, key: null, holders: [], keyDomain: undefined };
    const parts = handoff.parts.map((part) => {
      return { ...part, ...nothing, chunkSectors: part.sectorCount, isHandoff: true };
    });
    this.#submit(handoff, handoff.from, parts, 0, () => this.#end(handoff, true));
  }

  #submit(
    handoff: Handoff,
    link: ShardLink,
    parts: readonly GroupPart[],
    gcEpoch: number,
    landed: () => void,
  ): void {
    const settled = (outcome: MapOutcome) => {
      if (!this.#handoffs.has(handoff)) return;
      if (outcome.code === "done") landed();
      else if (outcome.code === "ended") this.#end(handoff, false);
      else {
        this.#attached.platform.clock.after(retryMs, () => {
          if (this.#handoffs.has(handoff)) this.#guard(handoff);
        });
      }
    };
    const chunks = { key: null, holders: [], inline: null, gcEpoch, parts };
    link.submit(new MapOperation(pieceOf(parts), chunks, settled));
  }

  #end(handoff: Handoff, whole: boolean): void {
    this.#handoffs.delete(handoff);
    for (const guard of handoff.guards) guard.abandon();
    handoff.done(whole);
  }
}

/** Returns the first pending extent of each grain. The next look-up returns any further ones. */
function handoffParts(reply: MapLookupReply): GroupPart[] {
  return [...reply.grains].map(([grain, extents]) => {
    return { grain, grainCount: 0, ...extents[0]!, isHandoff: true };
  });
}

function pieceOf(parts: readonly GroupPart[]): Piece {
  const { grain } = parts[0]!;
  return { grain, grainCount: 0, firstSector: 0, sectorCount: 0, data: null, lengthBytes: 0 };
}
