import type { VolumeRecord } from "../../cluster/cluster-state.ts";
import { grainBytes } from "../../sizes.ts";
import type { VolumeOptions } from "../options.ts";
import type { CommandKind } from "../stats.ts";
import type { CopyCommand, VolumeChange } from "../volume-command.ts";
import { AtomicPieces, compareThenWrite, setBits } from "./atomic-pieces.ts";
import type { AttachedVolume } from "./attached-volume.ts";
import { CopyCarrier } from "./copy-carrier.ts";
import { ForeignLookup, OwnLookup } from "./copy-lookup.ts";
import { CopyPieces } from "./copy-pieces.ts";
import type { Reads } from "./gateway-reads.ts";
import type { Origin } from "./operation.ts";
import { type PieceSource, UnmapPieces, WritePieces } from "./piece-source.ts";
import type { RangeLock } from "./range-lock.ts";
import { crossesGrains, groupStored, lostPiece, splitAtomic, splitWrite } from "./split.ts";
import type { Access } from "./unit-check.ts";

/** Describes a command that changes the volume: the ranges to lock and the data to write. */
export interface Change {
  readonly kind: Exclude<CommandKind, "read">;
  readonly lengthBytes: number;
  readonly source: PieceSource;
  readonly access: Access;
  readonly locks: Locks;
}

/** The range that a command locks, plus an optional second range that does not overlap it. */
export interface Locks extends Range {
  readonly also?: Range;
  /** A range of another volume. */
  readonly foreign?: Range;
  /** True if the write is atomic: no read may see only a part of it. */
  readonly whole?: boolean;
}

interface Range {
  readonly offsetBytes: number;
  readonly lengthBytes: number;
  /** The lock of the range's volume, if that is not the command's own. */
  readonly lock?: RangeLock;
}

export function writeOf(
  { offsetBytes, data }: Extract<VolumeChange, { type: "write" }>,
  lengthBytes: number,
  { inlineMaxBytes }: VolumeOptions,
): Change {
  // Both pieces of a write of one grain's length may travel inside map records.
  const storedBytesMin = lengthBytes > grainBytes ? inlineMaxBytes : grainBytes;
  const split = () => groupStored(splitWrite(offsetBytes, data), storedBytesMin);
  const locks = { offsetBytes, lengthBytes };
  return { kind: "write", lengthBytes, source: new WritePieces(split), access: "write", locks };
}

export function unmapOf(offsetBytes: number, lengthBytes: number, access: Access): Change {
  const source = new UnmapPieces(offsetBytes, lengthBytes);
  return { kind: "unmap", lengthBytes, source, access, locks: { offsetBytes, lengthBytes } };
}

export function lossOf(offsetBytes: number, lengthBytes: number): Change {
  const source = new WritePieces(() => [lostPiece(offsetBytes, lengthBytes)]);
  return { ...unmapOf(offsetBytes, lengthBytes, "write"), source };
}

type AtomicCommand = Extract<VolumeChange, { type: "writeAtomic" | "compareAndWrite" | "orWrite" }>;

/** An atomic write, which commits and becomes visible entirely or not at all. */
export function atomicWriteOf(command: AtomicCommand, lengthBytes: number, reads: Reads): Change {
  const { offsetBytes } = command;
  const source = atomicPiecesOf(command, lengthBytes, reads);
  const locks = { offsetBytes, lengthBytes, whole: crossesGrains(offsetBytes, lengthBytes) };
  return { kind: "write", lengthBytes, source, access: "write", locks };
}

function atomicPiecesOf(command: AtomicCommand, lengthBytes: number, reads: Reads): PieceSource {
  const { type, offsetBytes, data } = command;
  if (type === "writeAtomic") return new WritePieces(() => splitAtomic(offsetBytes, data));
  const decide = type === "orWrite" ? setBits(data) : compareThenWrite(command.compare, data);
  return new AtomicPieces(reads, offsetBytes, lengthBytes, decide);
}

/**
 * Copies a range by referring to the source's chunks or, where that is impossible
 * (copy-carrier.ts), by reading and writing. A source in the same volume is write-locked like the
 * target, so the copy sees it at a single point in time. So is a source in the same mirror, or the
 * secondary could get the copy without a write that it has copied. Other sources are not locked.
 */
export function copyOf(
  { source, offsetBytes, lengthBytes }: CopyCommand,
  attached: AttachedVolume,
  sourceVolume: VolumeRecord,
  { task }: Origin,
): Change {
  const fromBytes = source.offsetBytes;
  const sameVolume = source.uuid === attached.record.uuid;
  const lookup = sameVolume
    ? new OwnLookup(attached)
    : new ForeignLookup(attached, sourceVolume, { task: task ?? null });
  const carrier = new CopyCarrier(attached, sourceVolume, (request) => lookup.lookUp(request));
  const range = { fromBytes, toBytes: offsetBytes, lengthBytes, sameVolume };
  const lock = attached.lockInSameMirror(source.uuid);
  const foreign = lock && { foreign: { offsetBytes: fromBytes, lengthBytes, lock } };
  return {
    kind: "copy",
    lengthBytes,
    source: new CopyPieces(lookup, range, carrier),
    access: "write",
    locks: sameVolume
      ? bothRanges(offsetBytes, fromBytes, lengthBytes)
      : { offsetBytes, lengthBytes, ...foreign },
  };
}

/** The ranges that a copy locks: source and target, or one range covering both if they overlap. */
function bothRanges(toBytes: number, fromBytes: number, lengthBytes: number): Locks {
  const apart = Math.abs(toBytes - fromBytes);
  if (apart >= lengthBytes) {
    return { offsetBytes: toBytes, lengthBytes, also: { offsetBytes: fromBytes, lengthBytes } };
  }
  return { offsetBytes: Math.min(toBytes, fromBytes), lengthBytes: lengthBytes + apart };
}
