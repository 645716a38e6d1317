import { chunkMarkMessage, markKeysMax } from "../../chunk/mark-messages.ts";
import { noOwner, ownedName } from "../../chunk/owner.ts";
import { brickOf, type ClusterState, isReachable } from "../../cluster/cluster-state.ts";
import { isTooOld } from "../../cluster/epochs.ts";
import type { Extent } from "../../map/table/grain.ts";
import type { Calls } from "../../rpc/calls.ts";
import type { BrickNumber } from "../../sizes.ts";
import type { MissingCopy } from "../../volume/chunks/missing-copies.ts";

/**
 * A merged record outlives its sources, which release their chunks when they are dropped. So the
 * holders must know first that these chunks are shared. A holder that is down is not waited for:
 * it gets no releases until marks have told it (`mayGetReleases`).
 */
export class MergedClaims {
  readonly #calls: Calls;
  readonly #gcEpoch: number;
  readonly #answered = new Set<string>();

  constructor(calls: Calls, gcEpoch: number) {
    this.#calls = calls;
    this.#gcEpoch = gcEpoch;
  }

  /** Resolves to the copies that are missing, when each holder has answered or timed out. */
  async claim(state: ClusterState, sources: readonly Extent[]): Promise<MissingCopy[]> {
    const lacking: MissingCopy[] = [];
    const byBrick = Map.groupBy(this.#missing(state, sources), ({ brick }) => brick);
    const asked = [...byBrick].map(async ([brick, claims]) => {
      while (claims.length > 0) {
        const part = claims.splice(0, markKeysMax);
        const chunks = part.map(({ key }) => ({ key, owner: noOwner }));
        const marks = { gcEpoch: this.#gcEpoch, source: "other", chunks } as const;
        const has = await this.#calls.request(brick, chunkMarkMessage, marks);
        if (has === null) return;
        for (const { name } of part) this.#answered.add(name);
        lacking.push(...part.filter((_, at) => has[at] === false));
      }
    });
    await Promise.all(asked);
    return lacking;
  }

  /** Whether these extents may be copied now. */
  cover(state: ClusterState, sources: readonly Extent[]): boolean {
    return !isTooOld(this.#gcEpoch, state.gcEpoch) && this.#missing(state, sources).length === 0;
  }

  #missing(state: ClusterState, sources: readonly Extent[]) {
    const isUp = (brick: BrickNumber) => isReachable(brickOf(state, brick));
    return sources
      .filter(({ owner }) => owner !== noOwner)
      .flatMap((extent) =>
        extent.holders
          .filter(isUp)
          .map((brick) => ({ brick, key: extent.key, name: `${ownedName(extent)}@${brick}` })),
      )
      .filter(({ name }) => !this.#answered.has(name));
  }
}
