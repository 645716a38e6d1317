import { assert } from "../../brick/assert.ts";
import { GiB, KiB, MiB, sectorBytes, TiB } from "../../brick/sizes.ts";
import {
  atomicBytesMax,
  compareBytesMax,
  orBytesMax,
  readBytesMax,
} from "../../brick/volume/limits.ts";

/** All limits of the iSCSI target. Times are in milliseconds. */

/**
 * Memory of one idle connection: some 25 KiB were measured. How many connections a portal accepts
 * follows from the memory and open files of its process (connection-limits.ts).
 */
export const idleConnectionBytes = 32 * KiB;
/** Share of file descriptors for iSCSI. The rest are for the brick's files, peers and API. */
export const openFilesShare = 1 / 2;
/** Each session needs a handle (TSIH), which has 16 bits and may not be 0. */
export const connectionsMax = 0xffff;
/** Share of the connections that may log in, discover targets or be closing. */
export const transientShare = 1 / 4;
/** Share of the sessions that one address or initiator name may have. */
export const hostShareMax = 3 / 4;
/** How much is read at once from a connection that logs in or discovers targets. */
export const strangerReadBytes = 4 * KiB;
export const loginTimeoutMs = 15_000;
export const loginRequestsMax = 64;
/** Login text that we send in one PDU: the default limit of RFC 7143 §13.12. */
export const loginAnswerBytesMax = 8 * KiB;
/**
 * Delays between CHAP attempts of one initiator name from one address. The first failures cause no
 * delay; then it doubles with each failure, up to the maximum.
 */
export const loginPenaltyFreeFailures = 3;
export const loginPenaltyMs = 25;
export const loginPenaltyMsMax = 400;
/** A CHAP attempt that would have to wait longer is refused. */
export const loginWaitMsMax = 800;
/** The secrets that END makes for its own attachments are longer. */
export const unguessableSecretBytes = 32;
export const loginPenaltyForgottenMs = 60_000;
export const loginPenaltiesMax = 4096;
/** Rate limit for log lines about refused logins. */
export const loginLogBurst = 32;
export const loginLogLinesPerSecond = 4;
/** LUNs beyond this count are hidden from the initiator. */
export const lunsPerSessionMax = 1024;
/** How often to retry releasing the RESERVE(6) of a session that was lost. */
export const nexusLossRetriesMax = 60;
export const nexusLossRetryMs = 5_000;

/** An initiator that has been silent for this long gets a ping. */
export const pingAfterIdleMs = 3_000;
/** The connection is closed if the ping is not answered within this time. */
export const pingAnswerMs = 27_000;
/**
 * After a silence of this length, the host may have given the connection up, and what arrives may
 * be old. `endisk attach` gives a path up after 10 s, and fails over after 15 s.
 */
export const silenceMsMax = 8_000;
assert(silenceMsMax >= 2 * pingAfterIdleMs);
/** How long a command waits for its session to become a holder, or for the answer to a ping. */
export const pauseMsMax = 10_000;
/** A host that closes its connection over a command of this age is likely to send it again. */
export const stalledCommandMs = 4_000;
export const discoveryIdleMs = 120_000;
export const idleCheckMs = 1_000;
/** How long initiators have to log out after they were asked to. */
export const drainLogoutSeconds = 10;

/** The limit on additional header segments. An extended CDB and a read length need half of it. */
export const ahsBytesMax = 512;
/** Limits of the text of one exchange, over all its PDUs (RFC 7143 §6.1). */
export const textBytesMax = 64 * KiB;
export const textRequestsMax = 64;
export const textPairsMax = 256;
export const valueBytesMax = 255;
/** Data that we accept in one PDU before anything is negotiated (RFC 7143 §13.12). */
export const loginDataBytesMax = 8 * KiB;
export const receiveDataBytesMax = 1 * MiB;
/** The default of RFC 7143. Each waiting command can hold this much outside the portal's budget. */
export const firstBurstBytesMax = 64 * KiB;
export const maxBurstBytesOffered = 1 * MiB;
export const outstandingR2tMax = 8;
/** A session's next write is asked for its data once older ones miss less than this. */
export const solicitedBytesMax = 2 * MiB;
/** If none of those data have come for this long, all writes are asked. */
export const solicitStallMs = 500;

/** The most commands that a session may have in flight. */
export const commandWindow = 128;
export const immediateTasksMax = 16;
/** The most data in a non-SCSI request that must wait for an earlier, missing CmdSN. */
export const heldDataBytesMax = 8 * KiB;
/** Memory for a session's running commands. A single command always runs, however large. */
export const sessionDataBytesMax = 64 * MiB;
/** What a session's commands for one LUN may take, however much of the portal's others hold. */
export const lunDataBytesMin = 2 * MiB;
/** A multipath host's command that has found no memory for this long gets BUSY. */
export const memoryWaitMsMax = 10_000;
/** The pause before the portal retries commands whose volume was unavailable. */
export const deferPauseMs = 100;
/** Receive buffer of a busy connection. Large data segments get their own memory instead. */
export const receiveSlabBytes = 64 * KiB;
/** The receive buffer size for a connection that got fewer bytes than this in the last second. */
export const quietSlabBytes = 8 * KiB;
/** How much is read after a large data segment, to find the next header. */
export const peekBytes = 4 * KiB;
assert(quietSlabBytes > peekBytes);
/** Received data are copied if their receive buffer is over this many times their size. */
export const chunkShareMax = 16;
/** Size of the buffers into which small pieces of Data-Out are copied. */
export const gatherBytes = 64 * KiB;
/** Back-pressure: above this many unsent bytes on a socket, reads pause and no command starts. */
export const unsentBytesMax = 16 * MiB;

/** The most Data-In that one command sends per event-loop turn, so that others are not starved. */
export const dataInTurnPdusMax = 2048;
export const dataInTurnBytesMax = 4 * MiB;

/** Maximum transfer length of one command, reported in VPD page B0. */
export const transferBytesMax = 32 * MiB;
assert(transferBytesMax <= readBytesMax);
export const unmapBlocksMax = 0x10_0000;
export const unmapDescriptorsMax = 256;
export const writeSameBlocksMax = 0x2_0000;
/** The length field of COMPARE AND WRITE has one byte. */
export const compareAndWriteBlocksMax = 0xff;
assert(compareAndWriteBlocksMax * 512 <= compareBytesMax);
export const atomicBlocksMax = atomicBytesMax / sectorBytes;
export const orStepBytesMax = orBytesMax;
/** Limits of EXTENDED COPY: descriptors per command, and copy statuses kept per session. */
export const copyTargetsMax = 16;
export const copySegmentsMax = 64;
export const copyListBytesMax = copyTargetsMax * 32 + copySegmentsMax * 28;
export const copiesPerSessionMax = 16;
/** The longest parameter list of SET TARGET PORT GROUPS, which needs four bytes per brick. */
export const portGroupListBytesMax = 8 * KiB;
/** The most target port groups in a report. Windows does not claim a disk that has more. */
export const portGroupsMax = 32;
/** How long an initiator should wait for a change of access state to finish. */
export const portTransitionSeconds = 30;
/** Commands that access more data than they transfer, such as VERIFY, use steps of this size. */
export const stepBytesMax = 1 * MiB;
/** The range that one GET LBA STATUS scans. Its block count fits in one descriptor. */
export const allocationBytesMax = 1 * TiB;
/**
 * The longest range in an answer with one descriptor. QEMU asks for one every 2 GiB, and each time
 * marks all of it in a bitmap. Without this limit, that takes 9 s for an empty TiB.
 */
export const loneRunBytesMax = 16 * GiB;
export const allocationRunsMax = 1024;
/** Initiators are warned when the free space falls to this share of the pool. */
export const softThresholdShare = 0.2;
/** Ports and free space are checked once in this many reads and writes. */
export const conditionCheckCommands = 16;
/** The longest parameter list of PERSISTENT RESERVE OUT: enough for about 30 initiator ports. */
export const reservationListBytesMax = 8 * KiB;
export const unitAttentionsMax = 8;
