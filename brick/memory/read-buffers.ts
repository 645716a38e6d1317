import { KiB } from "../sizes.ts";
import { lend, lentBytesMin } from "./lent-memory.ts";
import { SmallBufferPool } from "./small-buffers.ts";

/** Short reads share a pool: a separate allocation would cost as much as a 4 KiB read itself. */
const shortReads = new SmallBufferPool(64 * KiB);

/** Allocates a buffer for a file read. Large ones may be returned to the pool after use. */
export function allocateForRead(lengthBytes: number): Buffer {
  return lengthBytes < lentBytesMin ? shortReads.take(lengthBytes) : lend(lengthBytes);
}
