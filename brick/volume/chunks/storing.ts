import type { PutStatus } from "../../chunk/chunk-messages.ts";
import type { ChunkOrigin, PutPurpose } from "../../chunk/key.ts";
import type { OwnedKey, Owner } from "../../chunk/owner.ts";
import type { Wanted } from "../../cluster/placement/device-classes.ts";
import type { LentMemory } from "../../memory/lent-memory.ts";
import type { BrickNumber } from "../../sizes.ts";

export type StoreOutcome =
  /** On success, the chunk is protected from GC since `gcEpoch`, which began before any request. */
  { ok: true; holders: readonly BrickNumber[]; gcEpoch: number } | { ok: false; fault: "no_space" };

export interface Copies extends Wanted {
  readonly degradedWrites: boolean;
  /** The brick with the volume's pinned copy. It gets every chunk while it is up and has space. */
  readonly pin?: BrickNumber;
}

/**
 * A brick that was asked to store a chunk:
 *
 *     waiting ──slow──▶ hedged      another brick is asked in its place; it may still answer
 *        └───────┬────────┘
 *                ├──▶ refused       it cannot: no_space, bad
 *                └──▶ late          it did not answer, or is busy: asked again after a while
 */
export interface Asked {
  readonly brick: BrickNumber;
  sinceMs: number;
  /** When the put was sent, or one that was ahead of it in the same queue was last answered. */
  movedMs: number;
  state: "waiting" | "hedged" | "refused" | "late";
  /**
   * Set after a `bad` reply. The chunk is then sent in its own message, whose checksum covers the
   * data. So a second `bad` is the brick's fault, not the network's.
   */
  alone: boolean;
  /** The bricks that pass the chunk on to this one. Empty if it is sent directly. */
  via: readonly BrickNumber[];
  /** It was sent directly after all, so the brick may get it twice. */
  isResent: boolean;
}

export interface ChunkToStore extends OwnedKey {
  readonly origin: ChunkOrigin;
  readonly data: readonly Buffer[];
  readonly lengthBytes: number;
  /** Pooled memory of `data`. The caller holds it until the chunk is stored or abandoned. */
  readonly memory: LentMemory | null;
  /** Decides how much of a brick's space reserve the chunk may use. Defaults to "new". */
  readonly purpose?: PutPurpose;
  /** Bricks to try before those in the key's placement order, best first. */
  readonly preferred?: readonly BrickNumber[];
  /** The chunk was stored before, and only needs new protection from GC. */
  readonly isRenewal?: boolean;
  /** Has a brick store the chunk by other means than a put. No answer in time gives null. */
  readonly send?: (
    brick: BrickNumber,
    gcEpoch: number,
    answered: (status: PutStatus | null) => void,
  ) => void;
}

/** One chunk on its way to its holders. */
export class Storing {
  readonly key: Buffer;
  readonly owner: Owner;
  readonly origin: ChunkOrigin;
  readonly data: readonly Buffer[];
  readonly lengthBytes: number;
  /** The pooled memory of `data`, held by each message in flight that carries it. */
  readonly memory: LentMemory | null;
  readonly purpose: PutPurpose;
  readonly preferred: readonly BrickNumber[] | undefined;
  /** The GC epoch before the first request. */
  gcEpoch: number;
  readonly volume: () => Copies;
  /** Whether the local brick should take a copy, regardless of the key's placement. */
  withLocalCopy: boolean;
  /** The key that places the chunk, if it is a part of a run; see `runKeyOf`. */
  runKey: Buffer | null = null;
  readonly send: ChunkToStore["send"];
  readonly done: (outcome: StoreOutcome) => void;
  readonly stored: BrickNumber[] = [];
  /** Those of `stored` that did not have the chunk before. */
  readonly written: BrickNumber[] = [];
  asked: Asked[] = [];
  retryAtMs = 0;
  ended = false;
  /** Its index in the writer's `#active`. */
  activeAt = -1;

  constructor(
    chunk: ChunkToStore,
    { gcEpoch, withLocalCopy }: { gcEpoch: number; withLocalCopy: boolean },
    volume: () => Copies,
    done: (outcome: StoreOutcome) => void,
  ) {
    this.key = chunk.key;
    this.owner = chunk.owner;
    this.origin = chunk.origin;
    this.data = chunk.data;
    this.lengthBytes = chunk.lengthBytes;
    this.memory = chunk.memory;
    this.purpose = chunk.purpose ?? "new";
    this.preferred = chunk.preferred;
    this.send = chunk.send;
    this.gcEpoch = gcEpoch;
    this.volume = volume;
    this.withLocalCopy = withLocalCopy;
    this.done = done;
  }

  get isInFlight(): boolean {
    return this.asked.some(({ state }) => state === "waiting" || state === "hedged");
  }

  isLate(): boolean {
    return this.asked.some(({ state }) => state === "late");
  }

  forget(state: Asked["state"]): void {
    this.asked = this.asked.filter((asked) => asked.state !== state);
  }
}
