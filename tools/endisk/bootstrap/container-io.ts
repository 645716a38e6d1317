import { totalmem } from "node:os";
import { resolve } from "node:path";
import { memoryBytesMax, memoryBytesMin } from "../../../brick/memory/memory-budget.ts";
import { sizeText } from "../../../brick/metrics/size-text.ts";
import { UsageError } from "../command-line/options.ts";
import { isInImage } from "../runtime/state-folder-io.ts";

/** What a brick must know of the container that it runs in. */

/** In END's image, refuses a folder on the container's own file system. */
export function requireOutsideImage(folder: string): void {
  if (!isInImage(folder)) return;
  const why = "lies in the container's own file system, which is deleted with the container";
  throw new UsageError(`${resolve(folder)} ${why}: mount a volume or a folder of the host there`);
}

/**
 * The memory budget of a brick that has a container to itself. Unless `isGiven`, it is half of the
 * container's limit, which also has to hold backup workers, commands and the page cache.
 * @throws UsageError if the kernel would kill a brick that uses its budget.
 */
export function budgetInContainer(budgetBytes: number, isGiven: boolean): number {
  const limitBytes = process.constrainedMemory();
  if (limitBytes === 0 || limitBytes >= totalmem()) return budgetBytes;
  const half = Math.min(memoryBytesMax, Math.max(memoryBytesMin, Math.floor(limitBytes / 2)));
  const bytes = isGiven ? budgetBytes : half;
  if (bytes <= limitBytes) return bytes;
  const needed = `${isGiven ? "--memory is" : "a brick needs"} ${sizeText(bytes)}`;
  throw new UsageError(`${needed}, but its container's limit is ${sizeText(limitBytes)}: raise it`);
}
