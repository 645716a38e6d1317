import { assert } from "../assert.ts";
import { groupBytesMax } from "../map/messages/group.ts";
import { messageBodyBytesMax } from "../rpc/frame.ts";
import { GiB, KiB, MiB } from "../sizes.ts";

/** Size limits for a volume's commands. Longer ones are refused with the fault `unavailable`. */

/** COMPARE AND WRITE: what is compared and what is written travel to the gateway in one message. */
export const compareBytesMax = 512 * KiB;
/** ORWRITE, which is forwarded in one message. */
export const orBytesMax = 1 * MiB;
/** WRITE ATOMIC, which is forwarded in one message. */
export const atomicBytesMax = groupBytesMax;
assert(compareBytesMax <= groupBytesMax && orBytesMax <= groupBytesMax);
/** A forwarded read, which the gateway executes as one command and buffers whole. */
export const readBytesMax = 32 * MiB;
/** The most data that a gateway buffers for forwarded long reads. Further reads wait. */
export const heldReadsBytesMax = 64 * MiB;
/** The most long reads buffered or waiting. Further requests are dropped and get resent. */
export const heldReadsMax = 4096;
/** A copy, which is limited because its ranges stay locked until it completes. */
export const copyBytesMax = 1 * GiB;
/** Forwarding encodes this length in one byte. iSCSI names have at most 223 (RFC 7143 §4.2.7). */
export const initiatorPortBytesMax = 255;
assert(223 + ",i,0x001122334455".length <= initiatorPortBytesMax);

const headBytesMax = 128 + initiatorPortBytesMax;
assert(2 * compareBytesMax + headBytesMax <= messageBodyBytesMax);
assert(orBytesMax + headBytesMax <= messageBodyBytesMax);
assert(atomicBytesMax + headBytesMax <= messageBodyBytesMax);
