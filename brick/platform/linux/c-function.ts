import koffi from "koffi";
import { KiB } from "../../sizes.ts";

// Keep koffi's (FFI) memory blocks small: END's calls pass only numbers and existing buffers.
const blockBytes = 64 * KiB;
koffi.config({
  sync_stack_size: blockBytes,
  sync_heap_size: blockBytes,
  async_stack_size: blockBytes,
  async_heap_size: blockBytes,
  resident_async_pools: 1,
});

const library = koffi.load(null);

/** A function of the C library or of Node.js itself, or null if both lack it. */
export function cFunction(declaration: string) {
  try {
    return library.func(declaration);
  } catch {
    return null;
  }
}
