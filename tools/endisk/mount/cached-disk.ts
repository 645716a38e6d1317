import { KiB } from "../../../brick/sizes.ts";

/** A disk, or a part of one. */
export interface Disk {
  readonly sizeBytes: number;
  read(offsetBytes: number, lengthBytes: number): Promise<Buffer>;
}

export interface Extent {
  readonly offsetBytes: number;
  readonly lengthBytes: number;
}

/** The disk that these extents of another one make up, in their order. */
export function joinedDisk(disk: Disk, extents: readonly Extent[]): Disk {
  const read = async (offsetBytes: number, lengthBytes: number) => {
    const parts: Promise<Buffer>[] = [];
    let startBytes = 0;
    for (const extent of extents) {
      const from = Math.max(0, offsetBytes - startBytes);
      const to = Math.min(extent.lengthBytes, offsetBytes + lengthBytes - startBytes);
      if (from < to) parts.push(disk.read(extent.offsetBytes + from, to - from));
      startBytes += extent.lengthBytes;
    }
    return Buffer.concat(await Promise.all(parts));
  };
  return { sizeBytes: extents.reduce((sum, { lengthBytes }) => sum + lengthBytes, 0), read };
}

const pieceBytes = 512 * KiB;
const piecesMax = 64;
/** A brick runs four calls of an account at once. */
const aheadPieces = 3;

/** The kernel asks for little at a time, and each read is a call. So this reads more, and ahead. */
export function cachedDisk({ sizeBytes, read }: Disk): Disk {
  const pieces = new Map<number, Promise<Buffer>>();
  const pieceAt = (startBytes: number) => {
    let piece = pieces.get(startBytes);
    if (piece === undefined) {
      piece = read(startBytes, Math.min(pieceBytes, sizeBytes - startBytes));
      piece.catch(() => pieces.delete(startBytes));
      if (pieces.size >= piecesMax) pieces.delete(pieces.keys().next().value!);
      pieces.set(startBytes, piece);
    }
    return piece;
  };
  const readInPiece = async (startBytes: number, from: number, to: number) => {
    const piece = pieceAt(startBytes);
    const aheadBytes = pieces.has(startBytes - pieceBytes) ? aheadPieces * pieceBytes : 0;
    for (let at = startBytes; at <= startBytes + aheadBytes && at < sizeBytes; at += pieceBytes) {
      void pieceAt(at);
    }
    // Damage elsewhere in the piece must not fail this read.
    return piece.then(
      (bytes) => bytes.subarray(from, to),
      () => read(startBytes + from, to - from),
    );
  };
  return {
    sizeBytes,
    read: async (offsetBytes, lengthBytes) => {
      const endBytes = offsetBytes + lengthBytes;
      const parts: Buffer[] = [];
      for (let at = offsetBytes - (offsetBytes % pieceBytes); at < endBytes; at += pieceBytes) {
        const to = Math.min(pieceBytes, endBytes - at);
        parts.push(await readInPiece(at, Math.max(0, offsetBytes - at), to));
      }
      return Buffer.concat(parts);
    },
  };
}
