import { assert } from "../assert.ts";
import { groupBytesMax } from "../map/messages/group.ts";
import { messageBodyBytesMax } from "../rpc/frame.ts";
import { GiB, KiB, MiB } from "../sizes.ts";

/** Size limits for a volume's commands. Longer ones are refused with the fault `unavailable`. */

/** The longest COMPARE AND WRITE. Its compare data and write data are forwarded in one message. */
export const compareBytesMax = 512 * KiB;
/** The longest ORWRITE. It is forwarded in one message. */
export const orBytesMax = 1 * MiB;
/** The longest WRITE ATOMIC. It is forwarded in one message. */
export const atomicBytesMax = groupBytesMax;
assert(compareBytesMax <= groupBytesMax && orBytesMax <= groupBytesMax);
/** The longest forwarded read. The gateway executes it as one command and buffers all of it. */
export const readBytesMax = 32 * MiB;
/** The most data that a gateway buffers for forwarded long reads. Further reads wait. */
export const heldReadsBytesMax = 64 * MiB;
/** The most long reads buffered or waiting. Further requests are dropped and get resent. */
export const heldReadsMax = 4096;
/** The longest copy. It is limited because its ranges stay locked until it completes. */
export const copyBytesMax = 1 * GiB;
/** One step of a copy, whose data may all be in memory. */
export const copyStepBytesMax = 4 * MiB;
/**
 * The longest initiator port name, as forwarding encodes its length in one byte. An iSCSI name has
 * at most 223 bytes (RFC 7143 §4.2.7).
 */
export const initiatorPortBytesMax = 255;
assert(223 + ",i,0x001122334455".length <= initiatorPortBytesMax);

const headBytesMax = 128 + initiatorPortBytesMax;
assert(2 * compareBytesMax + headBytesMax <= messageBodyBytesMax);
assert(orBytesMax + headBytesMax <= messageBodyBytesMax);
assert(atomicBytesMax + headBytesMax <= messageBodyBytesMax);
