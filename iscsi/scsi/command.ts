import { assertNever } from "../../brick/assert.ts";
import type { ReservationKind } from "../../brick/logical-unit/conflicts.ts";
import type { LentMemory } from "../../brick/memory/lent-memory.ts";
import type { Clock } from "../../brick/platform/platform.ts";
import type { VolumeFault, VolumeTask } from "../../brick/volume/volume.ts";
import type { AttachedUnit, LogicalUnit, Nexus } from "./logical-unit.ts";
import { miscompare, type Question, type Sense, scsiStatus, sense } from "./sense.ts";

/** A SCSI command as the device server sees it, independent of iSCSI. */
export interface ScsiCommand {
  readonly unit: LogicalUnit;
  readonly nexus: Nexus;
  /** The LUNs of the session, ascending, for REPORT LUNS. */
  readonly luns: readonly number[];
  /** The units that EXTENDED COPY may name. Those of its own session come first. */
  readonly attachedUnits: readonly AttachedUnit[];
  /** Whether this session has QUERY TASK and the other functions of RFC 7144. */
  readonly queriesTasks: boolean;
  readonly cdb: Buffer;
  /** The Data-Out received: at most the length that `CommandRow.dataOutBytes` requested. */
  readonly dataOut: readonly Buffer[];
  readonly dataOutBytes: number;
  /** The memory that holds a large `dataOut`. Release it once the data are no longer needed. */
  readonly dataOutMemory: LentMemory | null;
  /** The transfer length that the initiator announced. It may differ from the CDB's. */
  readonly expectedBytes: number;
  readonly volumeTask: VolumeTask;
  readonly clock: Clock;
}

export interface ScsiResult {
  readonly status: number;
  readonly sense: Sense | null;
  /** Data-In; the transport truncates it to the length that the initiator expects. */
  readonly data: readonly Buffer[];
  /** The length before that, for the residual. `data` may lack what would be truncated. */
  readonly dataBytes: number;
  /** Releases the memory of `data`. Call it only after the data have been sent. */
  readonly release?: (() => void) | undefined;
}

/** A supported SCSI command: one row of command-table.ts. */
export interface CommandRow {
  readonly name: string;
  readonly opcode: number;
  /** Bits 4-0 of byte 1, for commands that share their opcode. */
  readonly serviceAction?: number;
  /** The CDB usage data of REPORT SUPPORTED OPERATION CODES, hex, as long as the CDB. */
  readonly usage: string;
  /** Determines which reservations of other initiators conflict with the command. */
  readonly kind: ReservationKind | ((cdb: Buffer) => ReservationKind);
  readonly run: (command: ScsiCommand) => ScsiResult | Promise<ScsiResult>;
  /** Set if the command also works at a LUN without a unit (SPC-5 §6.6.2, SAM-5 §4.7.4). */
  readonly runWithoutUnit?: (cdb: Buffer, luns: readonly number[]) => ScsiResult;
  /**
   * How much Data-Out to ask for; 0 for a command that will be refused. `run` must cope with less,
   * because the initiator may announce less.
   */
  readonly dataOutBytes?: (unit: LogicalUnit, cdb: Buffer) => number;
  /** The most memory that the command needs besides its Data-Out. */
  readonly workBytes?: number;
  /** SAM-5 §5.14: INQUIRY, REPORT LUNS and REQUEST SENSE do not report unit attentions. */
  readonly passesUnitAttention?: true;
  /** What the command queries. The session then gets a unit attention when that changes. */
  readonly asks?: Question;
  /** Whether the command runs both during and after a failed sanitize ("always"), or only after. */
  readonly whileSanitizing?: "always" | "failed";
  /**
   * Whether a host with a read-only grant may give the command. By default it may, unless the kind
   * is "write". It may not reserve or register either, as that could block the hosts that write.
   */
  readonly forReaders?: boolean;
  /** A second attempt may fail because the first has landed, or undo what others did in between. */
  readonly isUnrepeatable?: true;
  /** The command names other units, which may be those of its initiator port's other sessions. */
  readonly namesUnits?: true;
  /** Unencrypted units treat the command as an unknown service action. */
  readonly encryptedOnly?: true;
  /** Refuses a CDB with bits set outside the usage data. Other commands ignore such bits. */
  readonly strict?: true;
}

const nothing: readonly Buffer[] = [];

export const good: ScsiResult = {
  status: scsiStatus.good,
  sense: null,
  data: nothing,
  dataBytes: 0,
};

/** BUSY for a volume that is unavailable. The transport may retry the command instead. */
export const tryAgain = withStatus(scsiStatus.busy);

export function refused(condition: Sense): ScsiResult {
  return { status: scsiStatus.checkCondition, sense: condition, data: nothing, dataBytes: 0 };
}

export function withStatus(status: number): ScsiResult {
  return { status, sense: null, data: nothing, dataBytes: 0 };
}

/** Parameter data, truncated to the CDB's allocation length. */
export function parameterData(bytes: Buffer, allocationLength: number): ScsiResult {
  const cut = bytes.subarray(0, allocationLength);
  return { status: scsiStatus.good, sense: null, data: [cut], dataBytes: cut.length };
}

export function dataResult(
  data: readonly Buffer[],
  dataBytes: number,
  release?: () => void,
): ScsiResult {
  return { status: scsiStatus.good, sense: null, data, dataBytes, release };
}

/** Maps a volume fault to a SCSI status and sense data. */
export function faultResult(fault: VolumeFault): ScsiResult {
  switch (fault.code) {
    case "unavailable":
      return tryAgain;
    case "no_space":
      return refused(sense.spaceAllocationFailed);
    case "out_of_range":
      return refused(sense.lbaOutOfRange);
    case "lost":
      return refused({
        ...sense.unrecoveredRead,
        information: Math.floor(fault.offsetBytes / 512),
      });
    case "cancelled":
      return withStatus(scsiStatus.taskAborted);
    case "deleted":
      return refused(sense.unitNotSupported);
    case "reservation_conflict":
      return withStatus(scsiStatus.reservationConflict);
    case "miscompare":
      return refused(miscompare(fault.offsetBytes));
    case "not_primary":
      return refused(sense.notPrimary);
    case "sanitizing":
      return refused(sense.sanitizeInProgress);
    default:
      return assertNever(fault);
  }
}
