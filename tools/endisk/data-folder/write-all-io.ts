import type { FileHandle } from "node:fs/promises";

/**
 * Retries short writes, which happen when a disk has just become full. The next call then throws.
 */
export async function writeAll(
  file: FileHandle,
  bytes: Buffer,
  offsetBytes: number,
): Promise<void> {
  for (let at = 0; at < bytes.length; ) {
    const { bytesWritten } = await file.write(bytes, at, bytes.length - at, offsetBytes + at);
    at += bytesWritten;
  }
}
