import { MiB } from "../sizes.ts";

/** Files are filled with zeros in steps of this size, to reserve space in the file system. */
export const zeroBlockBytes = 1 * MiB;
/** Shared, and must never be written to. Use a subarray for fewer zeros. */
export const zeros = Buffer.alloc(zeroBlockBytes);
