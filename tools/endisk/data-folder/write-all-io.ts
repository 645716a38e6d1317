import type { FileHandle } from "node:fs/promises";

/** Writes all bytes. A full disk first causes a short write; the retry then throws the error. */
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
