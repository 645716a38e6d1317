import { Branches, copiesMadeOf, historyOf } from "../../../brick/cluster/branches.ts";
import {
  type BrickRecord,
  type ClusterState,
  isReachable,
  keptVolumes,
  type VolumeRecord,
} from "../../../brick/cluster/cluster-state.ts";
import { secondDomainBytes } from "../../../brick/cluster/placement/fill-weights.ts";
import { isLasting } from "../../../brick/cluster/placement/placement.ts";
import { hostsSpaceText } from "../../../brick/cluster/space/background.ts";
import { freeBytesOf, hostsShare } from "../../../brick/cluster/space/brick-space.ts";
import { type Code, changesForm, costOf, widthOf } from "../../../brick/cluster/volume-codes.ts";
import type { BrickNumber } from "../../../brick/sizes.ts";
import { type Facts, isCounted } from "../../health/safety.ts";
import { codingOf } from "../../health/volumes/coding.ts";
import { type BrickStats, mappedBytes } from "../../node/brick-stats.ts";

/**
 * What a request would add to the bricks, and the space that there is for it. Nobody knows how much
 * volumes share, so the estimates lean towards accepting. Work that then runs short of space waits,
 * and status says so (docs/internals/space.md).
 */
export interface SpaceNeed {
  readonly neededBytes: number;
  readonly spaceBytes: number;
  /** The bricks that offer `spaceBytes`, as in "on brick 3". */
  readonly where: string;
  /** A way out besides adding a brick or deleting data. */
  readonly advice?: string;
}

/** The other running bricks take this one's data, after those of bricks that are leaving. */
export function drainNeed(facts: Facts, { number, usedBytes, spare }: BrickRecord): SpaceNeed {
  const others = spacesOf(facts).filter(({ brick }) => brick.number !== number);
  const running = others.filter(({ brick }) => isReachable(brick));
  return {
    neededBytes: spare ? 0 : usedBytes,
    spaceBytes: sumOf(running, ({ growBytes }) => growBytes) - comingBytes(facts),
    where: `on the other running bricks, as ${hostsSpaceText}`,
    ...(running.length < others.length && { advice: "start the bricks that are down" }),
  };
}

const outsideText = "outside the largest failure domain, which must not get all copies";

/** After the drain, one copy of all data must still fit outside the largest failure domain. */
export function drainDomainNeed(facts: Facts, drained: BrickRecord): SpaceNeed {
  const draining = { ...drained, status: "draining" as const };
  const state = { ...facts.state, bricks: { ...facts.state.bricks, [drained.number]: draining } };
  const spaceBytes = outsideBytes({ ...facts, state });
  // A drain within the largest domain makes nothing worse, even if the data do not fit already.
  const isReduced = spaceBytes < outsideBytes(facts);
  return { neededBytes: isReduced ? protectedBytes(facts) : 0, spaceBytes, where: outsideText };
}

/** One copy of restored data must fit outside the largest failure domain. */
export function restoreDomainNeed(facts: Facts, code: Code, dataBytes: number): SpaceNeed {
  return {
    neededBytes: code.copies > 1 ? dataBytes : 0,
    spaceBytes: outsideBytes(facts) - protectedBytes(facts),
    where: outsideText,
    advice: "give --force if the cluster has much of the data already",
  };
}

/** What background work may fill outside the largest failure domain. May be infinite. */
function outsideBytes(facts: Facts): number {
  const sizes = spacesOf(facts).map(
    (it) => [it.brick.number, it.usedBytes + it.growBytes] as const,
  );
  return secondDomainBytes(facts.state, new Map(sizes));
}

/** A low estimate for one copy of all data that have redundancy. */
function protectedBytes(facts: Facts): number {
  const { counted = [], others = [] } = Object.groupBy(keptVolumes(facts.state), (volume) =>
    copiesMadeOf(volume) > 1 ? "counted" : "others",
  );
  if (counted.length === 0) return 0;
  const { sizeOf } = sizesIn(facts);
  const otherBytes = sumOf(others, (volume) => sizeOf(volume, true).storedBytes);
  const usedBytes = Math.max(0, usedBytesIn(facts) - otherBytes);
  let leftBytes = usedBytes;
  let copyBytes = 0;
  // Volumes may share data, so those with the most copies explain as much space as they can.
  for (const volume of counted.toSorted((a, b) => copiesMadeOf(b) - copiesMadeOf(a))) {
    const storedBytes = Math.min(leftBytes, sizeOf(volume, true).storedBytes);
    leftBytes -= storedBytes;
    copyBytes += storedBytes / copiesMadeOf(volume);
  }
  const copiesMax = counted.reduce((most, { copies }) => Math.max(most, copies), 0);
  return Math.max(copyBytes, usedBytes / copiesMax);
}

export function pinNeed(facts: Facts, volume: VolumeRecord, number: BrickNumber): SpaceNeed {
  const there = spacesOf(facts).filter(({ brick }) => brick.number === number);
  return {
    neededBytes: heldBy(facts, volume).copyBytes,
    spaceBytes: sumOf(there, ({ usedBytes, growBytes }) => usedBytes + growBytes),
    where: `on brick ${number}, as ${hostsSpaceText}`,
    advice: "choose another brick",
  };
}

/** A restore of `dataBytes` in one copy. */
export function restoreNeed(facts: Facts, code: Code, dataBytes: number): SpaceNeed {
  const spaces = spacesOf(facts);
  const destroy = Object.keys(facts.state.deleted).length > 0 ? "destroy deleted volumes, " : "";
  return {
    neededBytes: dataBytes * Math.min(spaces.length, costOf(code)),
    spaceBytes: sumOf(spaces, ({ growBytes }) => growBytes) - comingBytes(facts),
    where: `on the bricks after running restores and rebuilds, as ${hostsSpaceText}`,
    advice: `${destroy}choose other --copies, --code or --compress, give --force if the cluster has much of the data already, restore to a file`,
  };
}

/**
 * The needs of the volume's data in the form that their readers want in the state `after`. A change
 * to a cheaper and narrower form has none, so the way back is always open.
 */
export function formNeeds(
  facts: Facts,
  after: ClusterState,
  volume: VolumeRecord,
  isCloned: boolean,
): SpaceNeed[] {
  const spaces = spacesOf(facts);
  const branches = new Branches();
  // Shared data get the most copies and the smallest k that any reader wants.
  const formIn = (state: ClusterState, branch: number) => {
    const copies = Math.min(spaces.length, branches.copiesOf(state, branch)!);
    return { ...branches.coldFormOf(state, branch), copies };
  };
  const [old, next] = [formIn(facts.state, volume.branch), formIn(after, volume.branch)];
  // Nobody knows beforehand what compression saves.
  if (next.compress && !old.compress) return [];
  const { copyBytes, cost, inheritedShare } = heldBy(facts, volume, !isCloned);
  const growthOf = ({ branch }: { branch: number }) => {
    const [from, to] = [costOf(formIn(facts.state, branch)), costOf(formIn(after, branch))];
    return Math.max(0, to - Math.max(from, cost));
  };
  const growth =
    (1 - inheritedShare) * growthOf(volume) +
    inheritedShare * growthOf(volume.origins[0] ?? volume);
  // No brick takes more than one copy, or one fragment, of a chunk.
  const partBytes = copyBytes / (next.dataFragments ?? 1);
  const raisingBytes = sumOf([...facts.stats.values()], (report) => leftBytesOf(report, 0));
  const growBytes = sumOf(spaces, (space) => space.growBytes) - comingBytes(facts) - raisingBytes;
  const further = {
    neededBytes: growth * copyBytes,
    spaceBytes: growBytes,
    where: `on the bricks, as ${hostsSpaceText}`,
  };
  const apart = {
    neededBytes: widthOf(next) * Math.floor(partBytes),
    spaceBytes: sumOf(spaces, (space) => Math.min(partBytes, space.usedBytes + space.freeBytes)),
    where: `if each chunk is to be on ${widthOf(next)} bricks`,
  };
  const advice = "choose from `endisk volume codes`";
  const needs = widthOf(next) > widthOf(old) ? [further, apart] : [further];
  if (old.copies === 1 && next.copies > 1) {
    const spaceBytes = outsideBytes(facts) - protectedBytes(facts);
    needs.push({ neededBytes: copyBytes, spaceBytes, where: outsideText });
  }
  return needs.map((need) => ({ ...need, advice }));
}

/** Each lasting brick's space, and the part for background work. One that is down will return. */
function spacesOf({ state, stats }: Facts) {
  return Object.values(state.bricks)
    .filter(isLasting)
    .map((brick) => {
      const { usedBytes = brick.usedBytes, freeBytes = freeBytesOf(brick) } =
        stats.get(brick.number) ?? {};
      const growBytes = Math.max(0, freeBytes - hostsShare * brick.capacityBytes);
      return { brick, usedBytes, freeBytes, growBytes };
    });
}

/** What drains, rebuilds and restores have yet to add to the bricks. */
function comingBytes(facts: Facts): number {
  const mapped = mappedBytes(facts.stats);
  const brickCount = spacesOf(facts).length;
  const restoringBytes = sumOf(Object.values(facts.state.volumes), (volume) => {
    if (volume.restore === undefined) return 0;
    const { dataBytes = 0, branch } = volume.restore;
    const leftBytes = Math.max(0, dataBytes - (mapped.get(branch) ?? 0));
    return leftBytes * Math.min(brickCount, costOf(volume));
  });
  return movingBytes(facts) + restoringBytes;
}

/** What drains and rebuilds have yet to copy. Until that is counted, it is all of their bricks. */
function movingBytes(facts: Facts): number {
  const reports = [...facts.stats.values()];
  const leaving = Object.values(facts.state.bricks).filter(({ moving }) => moving);
  return sumOf(leaving, ({ number, usedBytes }) => {
    const isKnown = reports.every(({ moves }) => moves.some(({ brick }) => brick === number));
    return isKnown && isCounted(facts)
      ? sumOf(reports, (it) => leftBytesOf(it, number))
      : usedBytes;
  });
}

/** What the lasting bricks will hold once drains and rebuilds have ended. */
function usedBytesIn(facts: Facts): number {
  return sumOf(spacesOf(facts), (space) => space.usedBytes) + movingBytes(facts);
}

function leftBytesOf({ moves }: BrickStats, brick: BrickNumber): number {
  return moves.find((move) => move.brick === brick)?.leftBytes ?? 0;
}

/**
 * The bytes of one copy of the volume's data, and what each takes now. They count only as far as
 * other volumes cannot explain the bricks' used space, because they may be deduplicated.
 */
function heldBy(facts: Facts, volume: VolumeRecord, withPast = true) {
  const { state } = facts;
  const sizes = sizesIn(facts);
  const { mapped, sizeOf } = sizes;
  const { storedBytes, cost } = sizeOf(volume, withPast);
  const others = keptVolumes(state).filter(({ family }) => family !== volume.family);
  const usedBytes = usedBytesIn(facts);
  const ownBytes = Math.max(0, Math.min(storedBytes, usedBytes - storedBy(sizes, others)));
  const originBytes = sumOf(volume.origins, ({ branch }) => mapped.get(branch) ?? 0);
  const inheritedShare = Math.min(1, originBytes / Math.max(1, mapped.get(volume.branch) ?? 0));
  return { copyBytes: ownBytes / cost, cost, inheritedShare };
}

/** What these volumes take without deduplication. A family of clones counts as its largest. */
function storedBy(
  { sizeOf }: ReturnType<typeof sizesIn>,
  volumes: readonly VolumeRecord[],
): number {
  const families = [...Map.groupBy(volumes, ({ family }) => family).values()];
  return sumOf(families, (clones) => Math.max(...clones.map((it) => sizeOf(it, true).storedBytes)));
}

function sizesIn(facts: Facts) {
  const mapped = mappedBytes(facts.stats);
  const reported = [...facts.stats.values()].flatMap(({ past }) => past.branches);
  const past = Map.groupBy(reported, ({ branch }) => branch);
  const sizeOf = (volume: VolumeRecord, withPast: boolean) => {
    const lines = new Set(historyOf(facts.state, volume).map(({ branch }) => branch));
    // After a rollback, the volume's mapped bytes include what it reads of its own past.
    for (const { branch } of volume.origins) lines.delete(branch);
    const pastBytes = sumOf(
      [...lines].flatMap((branch) => past.get(branch) ?? []),
      (it) => it.bytes,
    );
    const dataBytes = (mapped.get(volume.branch) ?? 0) + (withPast ? pastBytes : 0);
    const copies = copiesMadeOf(volume);
    const coding = changesForm(volume) ? codingOf(facts, volume) : undefined;
    if (!coding?.dataBytes) return { storedBytes: dataBytes * copies, cost: copies };
    const codedShare = coding.codedBytes / coding.dataBytes;
    const cost = codedShare * costOf(volume) + (1 - codedShare) * copies;
    return { storedBytes: (dataBytes * coding.storedBytes) / coding.dataBytes, cost };
  };
  return { mapped, sizeOf };
}

function sumOf<T>(all: readonly T[], bytesOf: (item: T) => number): number {
  return all.reduce((sum, item) => sum + bytesOf(item), 0);
}
