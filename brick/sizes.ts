/** Units and fixed sizes of the address space. */

export const KiB = 1024;
export const MiB = 1024 * KiB;
export const GiB = 1024 * MiB;
export const TiB = 1024 * GiB;

/** The smallest unit that a write may change. Extents are measured in sectors. */
export const sectorBytes = 512;
/** The unit of the address map. */
export const grainBytes = 64 * KiB;
export const sectorsPerGrain = grainBytes / sectorBytes;
/** Small enough that the sum of any two volume sizes or offsets is exact in JavaScript. */
export const volumeBytesMax = 4096 * TiB;
/** A backup needs about 80 bytes of memory for each 16 MiB of its volume. */
export const backedUpBytesMax = 64 * TiB;
/** Volumes grow and shrink in whole steps of this size. */
export const volumeBytesStep = 1 * MiB;

/** A brick's 16-bit number within its cluster, from 1; never reused. 0 means none. */
export type BrickNumber = number;
