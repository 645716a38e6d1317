import { assert } from "../../assert.ts";
import { grainsPerShardRun, runOf } from "../../cluster/cluster-state.ts";
import { isZero } from "../../is-zero.ts";
import { groupPartsMax } from "../../map/messages/group.ts";
import { grainBytes, sectorBytes, sectorsPerGrain } from "../../sizes.ts";
import type { Piece, ReferencedPart } from "../piece.ts";

/** Splits a write at grain boundaries without copying data. Pieces of all zeros become unmaps. */
export function splitWrite(offsetBytes: number, data: readonly Buffer[]): Piece[] {
  const pieces: Piece[] = [];
  for (const piece of cutAtGrains(offsetBytes, data)) addPiece(pieces, piece);
  return pieces;
}

/** Like `splitWrite` for an atomic write: data in several grains becomes a single group. */
export function splitAtomic(offsetBytes: number, data: readonly Buffer[]): Piece[] {
  const inGrains = cutAtGrains(offsetBytes, data);
  const [first] = inGrains;
  const crosses = first !== undefined && runOf(inGrains.at(-1)!.grain) !== runOf(first.grain);
  // In a cross-shard write, store zeros as data. Recovery finds the second shard's part by its
  // extents, and an unmap would have none.
  if (crosses) return [groupOf(inGrains)];
  const pieces = splitWrite(offsetBytes, data);
  return pieces.length <= 1 ? pieces : [groupOf(inGrains.map(withoutZeros))];
}

/**
 * Groups neighbouring pieces whose chunks are stored first anyway, so that the shard logs one
 * record instead of many. Pieces shorter than `storedBytesMin` travel inside map records, and stay
 * alone.
 */
export function groupStored(pieces: Piece[], storedBytesMin: number): Piece[] {
  if (pieces.length < 2) return pieces;
  const grouped: Piece[] = [];
  let run: Piece[] = [];
  const endRun = () => {
    if (run.length > 1) grouped.push(groupOf(run));
    else grouped.push(...run);
    run = [];
  };
  for (const piece of pieces) {
    const first = run[0];
    const joins =
      first !== undefined &&
      runOf(piece.grain) === runOf(first.grain) &&
      piece.grain - first.grain < groupPartsMax;
    if (!joins) endRun();
    if (piece.data !== null && piece.lengthBytes >= storedBytesMin) run.push(piece);
    else {
      endRun();
      grouped.push(piece);
    }
  }
  endRun();
  return grouped;
}

function withoutZeros(piece: Piece): Piece {
  return piece.data!.every(isZero) ? { ...piece, data: null } : piece;
}

function cutAtGrains(offsetBytes: number, data: readonly Buffer[]): Piece[] {
  assert(offsetBytes % sectorBytes === 0);
  const pieces: Piece[] = [];
  let grain = Math.floor(offsetBytes / grainBytes);
  let insideBytes = offsetBytes - grain * grainBytes;
  let gathered: Buffer[] = [];
  let gatheredBytes = 0;
  for (const buffer of data) {
    let at = 0;
    while (at < buffer.length) {
      const space = grainBytes - insideBytes - gatheredBytes;
      const take = Math.min(space, buffer.length - at);
      gathered.push(take === buffer.length ? buffer : buffer.subarray(at, at + take));
      gatheredBytes += take;
      at += take;
      if (take < space) continue;
      pieces.push(partOfGrain(grain, insideBytes, gatheredBytes, gathered));
      grain += 1;
      insideBytes = 0;
      gathered = [];
      gatheredBytes = 0;
    }
  }
  if (gatheredBytes > 0) pieces.push(partOfGrain(grain, insideBytes, gatheredBytes, gathered));
  return pieces;
}

/** Whether the range spans more than one grain. */
export function crossesGrains(offsetBytes: number, lengthBytes: number): boolean {
  return (offsetBytes % grainBytes) + lengthBytes > grainBytes;
}

function groupOf(group: readonly Piece[]): Piece {
  assert(group.length <= groupPartsMax, "a group of too many grains");
  const lengthBytes = group.reduce((sum, piece) => sum + piece.lengthBytes, 0);
  const { grain } = group[0]!;
  return { grain, grainCount: 0, firstSector: 0, sectorCount: 0, data: null, lengthBytes, group };
}

/** Splits an unmap at grain boundaries, keeping consecutive whole grains of a shard together. */
export function splitUnmap(offsetBytes: number, lengthBytes: number): Piece[] {
  assert(offsetBytes % sectorBytes === 0 && lengthBytes % sectorBytes === 0);
  const pieces: Piece[] = [];
  const endBytes = offsetBytes + lengthBytes;
  let at = offsetBytes;
  while (at < endBytes) {
    const grain = Math.floor(at / grainBytes);
    const insideBytes = at - grain * grainBytes;
    const wholeGrains = insideBytes > 0 ? 0 : Math.floor((endBytes - at) / grainBytes);
    if (wholeGrains > 0) {
      const count = Math.min(wholeGrains, (runOf(grain) + 1) * grainsPerShardRun - grain);
      pieces.push(unmapRun(grain, count));
      at += count * grainBytes;
    } else {
      const take = Math.min(grainBytes - insideBytes, endBytes - at);
      pieces.push(partOfGrain(grain, insideBytes, take, null));
      at += take;
    }
  }
  return pieces;
}

/** The piece that marks a range within one grain as lost. */
export function lostPiece(offsetBytes: number, lengthBytes: number): Piece {
  const grain = Math.floor(offsetBytes / grainBytes);
  return { ...partOfGrain(grain, offsetBytes % grainBytes, lengthBytes, null), isLost: true };
}

/** Splits a reference to consecutive sectors of a chunk at the target's grain boundaries. */
export function splitReference(
  offsetBytes: number,
  lengthBytes: number,
  part: ReferencedPart,
): Piece[] {
  const pieces: Piece[] = [];
  for (let done = 0; done < lengthBytes;) {
    const at = offsetBytes + done;
    const grain = Math.floor(at / grainBytes);
    const insideBytes = at - grain * grainBytes;
    const take = Math.min(grainBytes - insideBytes, lengthBytes - done);
    const chunkSector = part.chunkSector + done / sectorBytes;
    const piece = partOfGrain(grain, insideBytes, take, null);
    pieces.push({ ...piece, part: { ...part, chunkSector } });
    done += take;
  }
  return pieces;
}

/** Appends one grain's piece. Consecutive all-zero grains of a shard merge into one unmap. */
function addPiece(pieces: Piece[], piece: Piece): void {
  if (!piece.data!.every(isZero)) {
    pieces.push(piece);
    return;
  }
  if (piece.lengthBytes < grainBytes) {
    pieces.push({ ...piece, data: null });
    return;
  }
  const { grain } = piece;
  const last = pieces.at(-1);
  if (last !== undefined && last.grainCount > 0 && grain % grainsPerShardRun !== 0) {
    assert(last.grain + last.grainCount === grain);
    last.grainCount += 1;
    last.lengthBytes += grainBytes;
  } else {
    pieces.push(unmapRun(grain, 1));
  }
}

function partOfGrain(
  grain: number,
  insideBytes: number,
  lengthBytes: number,
  data: Buffer[] | null,
): Piece {
  const firstSector = insideBytes / sectorBytes;
  const sectorCount = lengthBytes / sectorBytes;
  assert(lengthBytes % sectorBytes === 0, "data does not fill whole sectors");
  assert(firstSector + sectorCount <= sectorsPerGrain);
  return { grain, grainCount: 0, firstSector, sectorCount, data, lengthBytes };
}

function unmapRun(grain: number, grainCount: number): Piece {
  const lengthBytes = grainCount * grainBytes;
  return { grain, grainCount, firstSector: 0, sectorCount: 0, data: null, lengthBytes };
}

/** Bytes [from, from + length) of the buffers, clipped to their end, without copying. */
export function sliceOf(buffers: readonly Buffer[], from: number, length: number): Buffer[] {
  const parts: Buffer[] = [];
  let at = 0;
  for (const buffer of buffers) {
    const begin = Math.max(0, from - at);
    const end = Math.min(buffer.length, from + length - at);
    if (begin < end) parts.push(buffer.subarray(begin, end));
    at += buffer.length;
  }
  return parts;
}
