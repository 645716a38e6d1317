import { assert } from "../assert.ts";
import { groupBytesMax } from "../map/messages/group.ts";
import { messageBodyBytesMax } from "../rpc/frame.ts";
import { GiB, KiB, MiB } from "../sizes.ts";

/** The longest commands of a volume. Longer ones are refused with the fault `unavailable`. */

/** COMPARE AND WRITE: what is compared and what is written travel to the gateway in one message. */
export const compareBytesMax = 512 * KiB;
/** ORWRITE, in one message likewise. */
export const orBytesMax = 1 * MiB;
/** WRITE ATOMIC, in one message likewise. */
export const atomicBytesMax = groupBytesMax;
assert(compareBytesMax <= groupBytesMax && orBytesMax <= groupBytesMax);
/** One read, which shows one moment through whichever portal it comes. */
export const readBytesMax = 32 * MiB;
/**
 * A gateway holds so much of long reads until other portals have fetched it; further reads wait.
 */
export const heldReadsBytesMax = 64 * MiB;
/** Long reads held or waiting; more get no answer until there is space. */
export const heldReadsMax = 4096;
/** One copy, because its ranges stay locked until it has ended. */
export const copyBytesMax = 1 * GiB;
/** A forwarded command tells the length in one byte. RFC 7143 §4.2.7: a name has at most 223. */
export const initiatorPortBytesMax = 255;
assert(223 + ",i,0x001122334455".length <= initiatorPortBytesMax);

const headBytesMax = 128 + initiatorPortBytesMax;
assert(2 * compareBytesMax + headBytesMax <= messageBodyBytesMax);
assert(orBytesMax + headBytesMax <= messageBodyBytesMax);
assert(atomicBytesMax + headBytesMax <= messageBodyBytesMax);
