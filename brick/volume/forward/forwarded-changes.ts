import type { MessageKind } from "../../rpc/message.ts";
import { GiB } from "../../sizes.ts";
import { sliceOf } from "../gateway/split.ts";
import { commandBytes, type VolumeChange } from "../volume-command.ts";
import {
  decodeCopySource,
  encodeCopySource,
  type ForwardRequest,
  forwardBytesMax,
  volumeCompareAndWriteMessage,
  volumeCopyMessage,
  volumeOrWriteMessage,
  volumeUnmapMessage,
  volumeWriteAtomicMessage,
  volumeWriteMessage,
} from "./forward-messages.ts";

/** The message type for each kind of command that changes a volume. */
export const changeMessages = {
  write: volumeWriteMessage,
  writeAtomic: volumeWriteAtomicMessage,
  orWrite: volumeOrWriteMessage,
  compareAndWrite: volumeCompareAndWriteMessage,
  unmap: volumeUnmapMessage,
  copy: volumeCopyMessage,
} as const satisfies Record<VolumeChange["type"], MessageKind>;

/** The most bytes that one unmap message covers, so that its length field does not overflow. */
const unmapBytesMax = 1 * GiB;

export interface Range {
  readonly offsetBytes: number;
  readonly lengthBytes: number;
}

/** The part of a change that one message carries: its range and its data. */
export interface ChangePiece {
  readonly range: Range;
  readonly data: readonly Buffer[];
}

/** Splits a command into messages. Only writes and unmaps may take several; the rest are atomic. */
export function encodeChange(command: VolumeChange): ChangePiece[] {
  const { offsetBytes } = command;
  const range = { offsetBytes, lengthBytes: commandBytes(command) };
  switch (command.type) {
    case "write":
      return cutRange(range, forwardBytesMax).map((piece) => {
        const data = sliceOf(command.data, piece.offsetBytes - offsetBytes, piece.lengthBytes);
        return { range: piece, data };
      });
    case "unmap":
      return cutRange(range, unmapBytesMax).map((piece) => ({ range: piece, data: [] }));
    case "compareAndWrite":
      return [{ range, data: [...command.compare, ...command.data] }];
    case "copy":
      return [{ range, data: [encodeCopySource(command.source)] }];
    default:
      return [{ range, data: command.data }];
  }
}

/** Returns null if the data does not match the request's header. */
export function decodeChange(
  type: VolumeChange["type"],
  { offsetBytes, lengthBytes }: ForwardRequest,
  data: Buffer,
): VolumeChange | null {
  switch (type) {
    case "unmap":
      return { type, offsetBytes, lengthBytes };
    case "compareAndWrite": {
      if (data.length !== 2 * lengthBytes) return null;
      const compare = [data.subarray(0, lengthBytes)];
      return { type, offsetBytes, compare, data: [data.subarray(lengthBytes)] };
    }
    case "copy": {
      const source = decodeCopySource(data);
      return source === null ? null : { type, source, offsetBytes, lengthBytes };
    }
    default:
      return { type, offsetBytes, data: [data] };
  }
}

export function cutRange({ offsetBytes, lengthBytes }: Range, pieceBytesMax: number): Range[] {
  const pieces: Range[] = [];
  for (let done = 0; done < lengthBytes; done += pieceBytesMax) {
    const pieceBytes = Math.min(pieceBytesMax, lengthBytes - done);
    pieces.push({ offsetBytes: offsetBytes + done, lengthBytes: pieceBytes });
  }
  return pieces;
}
