import type { ReservationKind } from "../../brick/logical-unit/conflicts.ts";
import { copyStepBytesMax } from "../../brick/volume/limits.ts";
import { stepBytesMax } from "../wire/limits.ts";
import {
  compareAndWrite,
  compareAndWriteDataBytes,
  orWrite,
  writeAtomic,
  writeAtomicDataBytes,
} from "./atomic-commands.ts";
import {
  read,
  validateRange,
  verify,
  verifyDataBytes,
  write,
  writeAndVerify,
  writeAndVerifyDataBytes,
  writeDataBytes,
} from "./block-commands.ts";
import type { CommandRow } from "./command.ts";
import {
  extendedCopy,
  extendedCopyDataBytes,
  receiveCopyStatus,
  receiveOperatingParameters,
} from "./copy-commands.ts";
import { readDefectData10, readDefectData12 } from "./defect-data.ts";
import { absentInquiry, inquiry } from "./inquiry.ts";
import { logSense } from "./log-pages.ts";
import {
  modeSelect6,
  modeSelect6DataBytes,
  modeSelect10,
  modeSelect10DataBytes,
} from "./mode-select.ts";
import { modeSense6, modeSense10 } from "./mode-sense.ts";
import { reportPortGroups, setPortGroups, setPortGroupsDataBytes } from "./port-groups.ts";
import {
  getLbaStatus,
  unmap,
  unmapDataBytes,
  writeSame,
  writeSameDataBytes,
} from "./provisioning-commands.ts";
import { readFullStatus, readKeys, readReservation, reportCapabilities } from "./reserve-in.ts";
import {
  release6,
  reserve6,
  reserveOut,
  reserveOutActions,
  reserveOutDataBytes,
} from "./reserve-out.ts";
import { blockErase, cryptographicErase, exitFailureMode } from "./sanitize.ts";
import {
  absentRequestSense,
  preventAllow,
  readCapacity10,
  readCapacity16,
  reportLuns,
  reportSupportedOpcodes,
  reportSupportedTaskManagement,
  requestSense,
  startStopUnit,
  testUnitReady,
} from "./unit-commands.ts";

const writes = { run: write, dataOutBytes: writeDataBytes };
const verifies = { run: verify, dataOutBytes: verifyDataBytes, workBytes: stepBytesMax } as const;
const writesAndVerifies = {
  run: writeAndVerify,
  dataOutBytes: writeAndVerifyDataBytes,
  workBytes: stepBytesMax,
} as const;
const writesSame = {
  run: writeSame,
  dataOutBytes: writeSameDataBytes,
  workBytes: stepBytesMax,
} as const;
const reservesOut = {
  run: reserveOut,
  dataOutBytes: reserveOutDataBytes,
  forReaders: false,
  isUnrepeatable: true,
} as const;
const synchronizes = { run: validateRange, forReaders: true };
const whileSanitizing = { whileSanitizing: "always" } as const;
const sanitizes = { strict: true, whileSanitizing: "failed", isUnrepeatable: true } as const;
/** Flags for commands that run despite a pending unit attention or a sanitize. */
const alwaysAnswered = { passesUnitAttention: true, whileSanitizing: "always" } as const;

/**
 * The command set, in order of opcode, then service action. To add a command, write its function in
 * this folder and add its row here. The row determines how the command is checked before it runs
 * (device-server.ts) and what REPORT SUPPORTED OPERATION CODES reports.
 *
 * A row has a name, the CDB usage data, how other initiators' reservations affect the command, and
 * optional members of `CommandRow`. The usage data begin with the opcode and, in `action` rows, the
 * service action.
 */
export const commandRows: readonly CommandRow[] = [
  row("TEST UNIT READY", "000000000000", "status", { run: testUnitReady }),
  row("REQUEST SENSE", "03010000ff00", "always", {
    run: requestSense,
    runWithoutUnit: absentRequestSense,
    ...alwaysAnswered,
  }),
  row("READ(6)", "081fffffff00", "read", { run: read }),
  row("WRITE(6)", "0a1fffffff00", "write", writes),
  row("INQUIRY", "1201ffffff00", "always", {
    run: inquiry,
    runWithoutUnit: absentInquiry,
    ...alwaysAnswered,
  }),
  row("MODE SELECT(6)", "15110000ff00", "write", {
    run: modeSelect6,
    dataOutBytes: modeSelect6DataBytes,
  }),
  row("RESERVE(6)", "160000000000", "always", { run: reserve6, forReaders: false }),
  row("RELEASE(6)", "170000000000", "always", { run: release6 }),
  row("MODE SENSE(6)", "1a08ffffff00", "status", { run: modeSense6, asks: "modePages" }),
  row("START STOP UNIT", "1b01000ff700", startStopKind, { run: startStopUnit, forReaders: true }),
  row("PREVENT ALLOW MEDIUM REMOVAL", "1e0000000300", preventKind, {
    run: preventAllow,
    forReaders: true,
  }),
  row("READ CAPACITY(10)", "2500ffffffff00000100", "status", { run: readCapacity10 }),
  row("READ(10)", "2818ffffffff1fffff00", "read", { run: read }),
  row("WRITE(10)", "2a18ffffffff1fffff00", "write", writes),
  row("WRITE AND VERIFY(10)", "2e12ffffffff1fffff00", "write", writesAndVerifies),
  row("VERIFY(10)", "2f16ffffffff1fffff00", "read", verifies),
  row("PRE-FETCH(10)", "3402ffffffff1fffff00", "read", { run: validateRange }),
  row("SYNCHRONIZE CACHE(10)", "3502ffffffff1fffff00", "write", synchronizes),
  row("READ DEFECT DATA(10)", "37001f00000000ffff00", "read", { run: readDefectData10 }),
  row("WRITE SAME(10)", "4108ffffffff1fffff00", "write", writesSame),
  row("UNMAP", "4200000000001fffff00", "write", { run: unmap, dataOutBytes: unmapDataBytes }),
  action("SANITIZE, BLOCK ERASE", "48a20000000000ffff00", "write", {
    run: blockErase,
    ...sanitizes,
  }),
  action("SANITIZE, CRYPTOGRAPHIC ERASE", "48a30000000000ffff00", "write", {
    run: cryptographicErase,
    encryptedOnly: true,
    ...sanitizes,
  }),
  action("SANITIZE, EXIT FAILURE MODE", "489f0000000000ffff00", "write", {
    run: exitFailureMode,
    ...sanitizes,
  }),
  row("LOG SENSE", "4d003fff00ffffffff00", "always", { run: logSense }),
  row("MODE SELECT(10)", "55110000000000ffff00", "write", {
    run: modeSelect10,
    dataOutBytes: modeSelect10DataBytes,
  }),
  row("MODE SENSE(10)", "5a18ffff000000ffff00", "status", { run: modeSense10, asks: "modePages" }),
  action("PERSISTENT RESERVE IN, READ KEYS", "5e000000000000ffff00", "persistentReserve", {
    run: readKeys,
  }),
  action("PERSISTENT RESERVE IN, READ RESERVATION", "5e010000000000ffff00", "persistentReserve", {
    run: readReservation,
  }),
  action(
    "PERSISTENT RESERVE IN, REPORT CAPABILITIES",
    "5e020000000000ffff00",
    "persistentReserve",
    {
      run: reportCapabilities,
    },
  ),
  action("PERSISTENT RESERVE IN, READ FULL STATUS", "5e030000000000ffff00", "persistentReserve", {
    run: readFullStatus,
  }),
  ...reserveOutActions.map(({ code, typed }) => {
    const usage = `5f0${code}${typed ? "ff" : "00"}0000ffffffff00`;
    return action("PERSISTENT RESERVE OUT", usage, "status", reservesOut);
  }),
  action("EXTENDED COPY(LID1)", "83000000000000000000ffffffff0000", "write", {
    run: extendedCopy,
    dataOutBytes: extendedCopyDataBytes,
    workBytes: copyStepBytesMax,
    namesUnits: true,
    // Each segment checks its own destination.
    forReaders: true,
  }),
  action("RECEIVE COPY RESULTS, COPY STATUS", "8400ff00000000000000ffffffff0000", "status", {
    run: receiveCopyStatus,
  }),
  action(
    "RECEIVE COPY RESULTS, OPERATING PARAMETERS",
    "8403ff00000000000000ffffffff0000",
    "status",
    {
      run: receiveOperatingParameters,
    },
  ),
  row("READ(16)", "8818ffffffffffffffffffffffff1f00", "read", { run: read }),
  row("COMPARE AND WRITE", "8918ffffffffffffffff000000ff1f00", "write", {
    run: compareAndWrite,
    dataOutBytes: compareAndWriteDataBytes,
    isUnrepeatable: true,
  }),
  row("WRITE(16)", "8a18ffffffffffffffffffffffff1f00", "write", writes),
  row("ORWRITE", "8b18ffffffffffffffffffffffff1f00", "write", {
    run: orWrite,
    isUnrepeatable: true,
    dataOutBytes: writeDataBytes,
    workBytes: stepBytesMax,
  }),
  row("WRITE AND VERIFY(16)", "8e12ffffffffffffffffffffffff1f00", "write", writesAndVerifies),
  row("VERIFY(16)", "8f16ffffffffffffffffffffffff1f00", "read", verifies),
  row("PRE-FETCH(16)", "9002ffffffffffffffffffffffff1f00", "read", { run: validateRange }),
  row("SYNCHRONIZE CACHE(16)", "9102ffffffffffffffffffffffff1f00", "write", synchronizes),
  row("WRITE SAME(16)", "9309ffffffffffffffffffffffff1f00", "write", writesSame),
  row("WRITE ATOMIC(16)", "9c18ffffffffffffffff0000ffff1f00", "write", {
    run: writeAtomic,
    dataOutBytes: writeAtomicDataBytes,
  }),
  action("READ CAPACITY(16)", "9e10ffffffffffffffffffffffff0100", "status", {
    run: readCapacity16,
  }),
  action("GET LBA STATUS", "9e12ffffffffffffffffffffffff0000", "read", { run: getLbaStatus }),
  row("REPORT LUNS", "a000ff000000ffffffff0000", "always", {
    run: ({ cdb, luns }) => reportLuns(cdb, luns),
    runWithoutUnit: reportLuns,
    asks: "luns",
    ...alwaysAnswered,
  }),
  action("REPORT TARGET PORT GROUPS", "a3ea00000000ffffffff0000", "status", {
    run: reportPortGroups,
    asks: "portGroups",
    ...whileSanitizing,
  }),
  action("REPORT SUPPORTED OPERATION CODES", "a30c87ffffffffffffff0000", "status", {
    run: (command) => reportSupportedOpcodes(command, commandRows),
    ...whileSanitizing,
  }),
  action("REPORT SUPPORTED TASK MANAGEMENT FUNCTIONS", "a30d80000000ffffffff0000", "status", {
    run: reportSupportedTaskManagement,
    ...whileSanitizing,
  }),
  action("SET TARGET PORT GROUPS", "a40a00000000ffffffff0000", "write", {
    run: setPortGroups,
    dataOutBytes: setPortGroupsDataBytes,
    forReaders: true,
  }),
  row("READ(12)", "a818ffffffffffffffff1f00", "read", { run: read }),
  row("WRITE(12)", "aa18ffffffffffffffff1f00", "write", writes),
  row("WRITE AND VERIFY(12)", "ae12ffffffffffffffff1f00", "write", writesAndVerifies),
  row("VERIFY(12)", "af16ffffffffffffffff1f00", "read", verifies),
  row("READ DEFECT DATA(12)", "b71fffffffffffffffff0000", "read", { run: readDefectData12 }),
];

type Kind = CommandRow["kind"];
type Behaviour = Omit<CommandRow, "name" | "opcode" | "serviceAction" | "usage" | "kind">;

function row(name: string, usage: string, kind: Kind, behaviour: Behaviour): CommandRow {
  return { name, opcode: Number.parseInt(usage.slice(0, 2), 16), usage, kind, ...behaviour };
}

/** Builds the row of a command that is identified by opcode and service action (in byte 1). */
function action(name: string, usage: string, kind: Kind, behaviour: Behaviour): CommandRow {
  const serviceAction = Number.parseInt(usage.slice(2, 4), 16) & 0x1f;
  return { ...row(name, usage, kind, behaviour), serviceAction };
}

/** SBC-3 table 13: starting the unit never conflicts with a reservation, but stopping it can. */
function startStopKind(cdb: Buffer): ReservationKind {
  const starts = (cdb[4]! & 0x01) !== 0 && cdb[4]! >>> 4 === 0;
  return starts ? "status" : "write";
}

/** SPC-4 table 50: allowing medium removal never conflicts with a reservation; preventing can. */
function preventKind(cdb: Buffer): ReservationKind {
  return (cdb[4]! & 0x03) === 0 ? "always" : "write";
}

const byOpcode: readonly (readonly CommandRow[])[] = Array.from({ length: 256 }, (_, opcode) =>
  commandRows.filter((command) => command.opcode === opcode),
);

/** The row for a CDB; undefined if there is no such opcode, null if no such service action. */
export function findCommand(cdb: Buffer): CommandRow | undefined | null {
  const rows = byOpcode[cdb[0]!]!;
  const first = rows[0];
  if (first === undefined || first.serviceAction === undefined) return first;
  const wanted = cdb[1]! & 0x1f;
  return rows.find(({ serviceAction }) => serviceAction === wanted) ?? null;
}

/** SPC-4's names of the opcodes that unrelated commands share. */
const sharedOpcodes = new Map([
  [0x9e, "SERVICE ACTION IN(16)"],
  [0xa3, "MAINTENANCE IN"],
]);

/** The opcode's label in metrics. It covers all of the opcode's service actions. */
export function commandName(opcode: number): string {
  const name = sharedOpcodes.get(opcode) ?? byOpcode[opcode]?.[0]?.name.split(",")[0];
  return name ?? `0x${opcode.toString(16).padStart(2, "0")}`;
}
