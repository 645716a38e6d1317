import { type ClusterState, isHeld, volumeByUuid } from "../../brick/cluster/cluster-state.ts";
import { shedsVolumes, takesWork } from "../../brick/cluster/placement/bypass.ts";
import { leavesHostsToFlash } from "../../brick/cluster/placement/flash.ts";
import { mirrorOf, uuidsOf } from "../../brick/cluster/records/mirrors.ts";
import type { BrickNumber } from "../../brick/sizes.ts";
import { redirectBrick } from "../state/hosts/access.ts";

/**
 * A command that enters at another brick than its volume's gateway crosses the network once more,
 * and a brick that serves all volumes limits them all. These functions choose the gateways. A
 * volume belongs on its only host's machine, or else at a portal where its hosts are logged in.
 * Among those bricks, it belongs on flash, and then on the one that serves the fewest.
 */

/** A host's session with a volume. `isLocal` says that the host runs on that brick's machine. */
export interface Path {
  readonly brick: BrickNumber;
  readonly host: string;
  readonly isLocal: boolean;
}

interface VolumeMove {
  readonly uuid: string;
  readonly to: BrickNumber;
}

/** A served volume, or the first one of a mirror, whose volumes move together. */
export interface Served {
  readonly uuid: string;
  readonly gateway: BrickNumber;
  /** The bricks where it belongs. With none, it stays where it is. */
  readonly homes: readonly BrickNumber[];
  readonly isUsed: boolean;
  /** A move would interrupt a mirror's session or a restore, which mere balance is not worth. */
  readonly isBusy: boolean;
}

/** `paths` are keyed by volume uuid. */
export function servedVolumes(
  state: ClusterState,
  paths: ReadonlyMap<string, readonly Path[]>,
): Served[] {
  const working = Object.values(state.bricks).filter((brick) => takesWork(brick) && !brick.spare);
  const fit = working.map(({ number }) => number);
  const keyed = working
    .filter(({ health }) => health.keysLacking === 0)
    .map(({ number }) => number);
  const lastChoices = new Set(fit.filter((brick) => leavesHostsToFlash(state, brick)));
  return Object.entries(state.attachments).flatMap(([uuid, held]) => {
    const [volume, mirror] = [volumeByUuid(state, uuid), mirrorOf(state, uuid)];
    const group = mirror === undefined ? [uuid] : uuidsOf(mirror);
    if (volume === undefined || !isHeld(state, held) || group[0] !== uuid) return [];
    const isEncrypted = group.some((it) => volumeByUuid(state, it)?.keyDomain !== undefined);
    // A secondary stays where the other site has reached it.
    const own = mirror?.role === "secondary" ? [] : group.flatMap((it) => paths.get(it) ?? []);
    const able = isEncrypted && keyed.length > 0 ? keyed : fit;
    const nearHosts = bricksNearHosts(
      own.map((path) => redirected(state, path)),
      able,
    );
    const isFree = own.length === 0 || shedsVolumes(state.bricks[held.brick]!);
    const possible = nearHosts.length === 0 && isFree ? able : nearHosts;
    const preferred = possible.filter((brick) => !lastChoices.has(brick));
    const homes = preferred.length > 0 ? preferred : possible;
    const isBusy = mirror !== undefined || volume.restore !== undefined;
    return { uuid, gateway: held.brick, homes, isUsed: own.length > 0, isBusy };
  });
}

/** Where a session will be: a draining brick sends its hosts away. */
function redirected(state: ClusterState, path: Path): Path {
  const brick = redirectBrick(state, path.brick, path.host);
  return brick === null ? path : { ...path, brick, isLocal: false };
}

function bricksNearHosts(paths: readonly Path[], fit: readonly BrickNumber[]): BrickNumber[] {
  const hasOneHost = paths.every(({ host }) => host === paths[0]!.host);
  for (const some of [paths.filter(({ isLocal }) => isLocal && hasOneHost), paths]) {
    const bricks = fit.filter((number) => some.some(({ brick }) => brick === number));
    if (bricks.length > 0) return bricks;
  }
  return [];
}

/** Gives every volume of a brick to another one, as far as one is fit. */
export function planEvacuation(served: readonly Served[], from: BrickNumber): VolumeMove[] {
  const loads = new Loads(served);
  return served.flatMap((volume) => {
    const to = volume.gateway === from ? loads.leastLoadedHome(volume) : undefined;
    if (to === undefined) return [];
    loads.add(volume, to);
    return { uuid: volume.uuid, to };
  });
}

/**
 * The next move: a volume to its hosts, or else the one that evens the load the most. The latter
 * needs a difference of two volumes, so no move makes its reverse worthwhile.
 */
export function planMove(
  served: readonly Served[],
  mayMove: (volume: Served) => boolean,
): VolumeMove | null {
  const loads = new Loads(served);
  let [best, bestGain]: [VolumeMove | null, number] = [null, 1];
  // Used volumes go first, because the others make way for them.
  for (const isUsed of [true, false]) {
    for (const volume of served.filter((it) => it.isUsed === isUsed)) {
      const { uuid, gateway, homes, isBusy } = volume;
      const to = loads.leastLoadedHome(volume);
      if (to === undefined || !mayMove(volume)) continue;
      if (isUsed && !homes.includes(gateway)) return { uuid, to };
      const gain = isBusy ? 0 : loads.of(gateway, volume) - loads.of(to, volume);
      if (gain > bestGain) [best, bestGain] = [{ uuid, to }, gain];
    }
    if (best !== null) break;
  }
  return best;
}

/** Counts each brick's volumes. A volume without hosts is no load for one that has some. */
class Loads {
  readonly #all = new Map<BrickNumber, number>();
  readonly #used = new Map<BrickNumber, number>();

  constructor(served: readonly Served[]) {
    for (const volume of served) this.add(volume, volume.gateway);
  }

  add({ isUsed }: Served, brick: BrickNumber): void {
    for (const counts of isUsed ? [this.#all, this.#used] : [this.#all]) {
      counts.set(brick, (counts.get(brick) ?? 0) + 1);
    }
  }

  of(brick: BrickNumber, { isUsed }: Served): number {
    return (isUsed ? this.#used : this.#all).get(brick) ?? 0;
  }

  leastLoadedHome(volume: Served): BrickNumber | undefined {
    const lesser = (a: BrickNumber, b: BrickNumber) =>
      this.of(b, volume) < this.of(a, volume) ? b : a;
    return volume.homes.length === 0 ? undefined : volume.homes.reduce(lesser);
  }
}
