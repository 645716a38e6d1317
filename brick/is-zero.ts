import { grainBytes } from "./sizes.ts";

const zeros = Buffer.alloc(grainBytes);

/** Whether all bytes are zero. Three probes reject most non-zero data without a scan. */
export function isZero(bytes: Buffer): boolean {
  const { length } = bytes;
  if (length === 0) return true;
  if (bytes[0] !== 0 || bytes[length - 1] !== 0 || bytes[length >> 1] !== 0) return false;
  for (let at = 0; at < length; at += grainBytes) {
    const end = Math.min(length, at + grainBytes);
    if (bytes.compare(zeros, 0, end - at, at, end) !== 0) return false;
  }
  return true;
}
