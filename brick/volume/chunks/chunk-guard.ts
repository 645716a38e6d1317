import { decodeChunkHasReply } from "../../chunk/chunk-messages.ts";
import { chunkMarkMessage, encodeChunkMark } from "../../chunk/mark-messages.ts";
import { noOwner } from "../../chunk/owner.ts";
import { brickOf, type ClusterState, isReachable } from "../../cluster/cluster-state.ts";
import { type ChunkPart, holdersMax } from "../../map/table/grain.ts";
import type { BrickNumber } from "../../sizes.ts";
import type { ReferencedPart } from "../piece.ts";
import type { ChunkContext } from "./chunk-context.ts";

/** The retry delay when a brick did not answer or no brick has the chunk. */
const retryMs = 100;

export type GuardedSource = Omit<ReferencedPart, keyof ChunkPart>;

export interface Guarded {
  /** Bricks that confirmed their copy, and each that is down and `needsNoClaim`. */
  readonly holders: readonly BrickNumber[];
  /** The GC epoch from which the chunk is protected. It began before any brick was asked. */
  readonly gcEpoch: number;
}

/**
 * Protects an existing chunk from garbage collection before a new map record refers to it. It works
 * like a put without the data, and makes the chunk shared.
 *
 * The chunk may have been deleted since it was looked up. If no brick has it, `missed` is called.
 * The guard stops if that returns true, and otherwise retries until the caller abandons it.
 */
export function guardChunk(
  context: ChunkContext,
  source: GuardedSource,
  done: (guarded: Guarded) => void,
  missed: () => boolean = () => false,
): { abandon(): void } {
  const { key, holders } = source;
  const { gcEpoch } = context.state();
  const body = encodeChunkMark({ gcEpoch, source: "other", chunks: [{ key, owner: noOwner }] });
  const answers = new Map<BrickNumber, boolean>();
  /** Bricks with a request in flight or a retry pending. */
  const inFlight = new Set<BrickNumber>();
  let asked = holders;
  let ended = false;
  let resting = false;
  const conclude = () => {
    if (ended) return;
    const isAway = (brick: BrickNumber) => !isReachable(context.state().bricks[String(brick)]);
    const missing = asked.filter((brick) => !answers.has(brick) && !isAway(brick));
    if (missing.length > 0) {
      // Retry the bricks that were unreachable earlier, since they may be back.
      for (const brick of missing) ask(brick);
      return;
    }
    const having = asked.filter((brick) => answers.get(brick));
    const away = holders.filter((brick) => !answers.has(brick));
    // The map's locations may be stale: if a listed brick lacks the chunk, ask all the others.
    if (having.length + away.length < holders.length && asked === holders) {
      const others = Object.values(context.state().bricks).map(({ number }) => number);
      const otherBricks = others.filter((brick) => !holders.includes(brick) && !isAway(brick));
      asked = [...holders, ...otherBricks];
      for (const brick of otherBricks) ask(brick);
      if (otherBricks.length > 0) return;
    }
    if (having.length === 0) {
      // This runs once per unreachable brick, but only one retry round must be scheduled.
      if (resting) return;
      resting = true;
      answers.clear();
      asked = holders;
      context.platform.clock.after(retryMs, goOn);
      return;
    }
    ended = true;
    const lacking = holders.filter((brick) => answers.get(brick) === false);
    if (lacking.length > 0) source.onMissing?.(lacking);
    const listed = [...having, ...away.filter((at) => needsNoClaim(context.state(), source, at))];
    done({ holders: listed.slice(0, holdersMax), gcEpoch });
  };
  const ask = (brick: BrickNumber) => {
    if (ended || inFlight.has(brick)) return;
    if (!isReachable(context.state().bricks[String(brick)])) {
      conclude();
      return;
    }
    inFlight.add(brick);
    const { chunkTimeoutMs } = context.options;
    context.calls.call(brick, chunkMarkMessage, body, chunkTimeoutMs, (reply) => {
      const has = reply.ok ? decodeChunkHasReply(reply.body)?.[0] : undefined;
      if (ended) return;
      if (has === undefined) {
        context.platform.clock.after(retryMs, () => {
          inFlight.delete(brick);
          ask(brick);
        });
      } else {
        inFlight.delete(brick);
        answers.set(brick, has);
        conclude();
      }
    });
  };
  const goOn = () => {
    if (ended) return;
    ended = missed();
    askAll();
  };
  const askAll = () => {
    resting = false;
    if (ended) return;
    for (const brick of asked) ask(brick);
    if (holders.length === 0) conclude();
  };
  context.platform.clock.soon(askAll);
  return {
    abandon: () => {
      ended = true;
    },
  };
}

/**
 * Whether a copy may list this holder, which is down. It must have been down when the source was
 * looked up. Otherwise it may have swept the chunk since, or get a release of the source's owner. A
 * primary that knows of the absence sends none (`mayGetReleases`). A handoff has no look-up: its
 * record stays in the map meanwhile.
 */
function needsNoClaim(state: ClusterState, source: GuardedSource, brick: BrickNumber): boolean {
  const { owner, knownState } = source;
  if (knownState === undefined) return owner === noOwner;
  return brickOf(knownState, brick)?.absences === brickOf(state, brick)?.absences;
}
