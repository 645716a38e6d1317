import type { VolumePort } from "../../brick/volume/volume.ts";
import { portGroupListBytesMax, portGroupsMax, portTransitionSeconds } from "../wire/limits.ts";
import {
  faultResult,
  good,
  parameterData,
  refused,
  type ScsiCommand,
  type ScsiResult,
  withStatus,
} from "./command.ts";
import { type LogicalUnit, raisePortsChanged } from "./logical-unit.ts";
import {
  invalidFieldInCdb,
  invalidFieldInParameters,
  type Sense,
  scsiStatus,
  sense,
} from "./sense.ts";

/**
 * Asymmetric logical unit access (SPC-4 §5.16, §6.37, §6.43). Each brick is a target port group of
 * one port, both with the brick's number. The brick that serves the volume is active/optimized.
 *
 * INQUIRY offers only implicit ALUA. Offered explicit ALUA, Windows and Linux would pull a volume
 * to whichever path they activate. SET TARGET PORT GROUPS still works, for an operator's tools and
 * for hosts that remember another INQUIRY.
 */

const accessState = { optimized: 0x0, nonOptimized: 0x1, unavailable: 0x3 } as const;
/** The supported ALUA states: unavailable, active/non-optimized and active/optimized. */
const supportedStates = 0x08 | 0x02 | 0x01;
/** The STATUS CODE "changed implicitly". It is always used: explicit changes are not recorded. */
const byImplicitBehaviour = 0x02;
const format = { lengthOnly: 0, extended: 1 } as const;

export function reportPortGroups({ cdb, unit }: ScsiCommand): ScsiResult {
  const wanted = cdb[1]! >>> 5;
  if (wanted > format.extended) return refused(invalidFieldInCdb(1, 7));
  const groups = reportedPorts(unit).map(portGroup);
  const extended = wanted === format.extended;
  const head = Buffer.alloc(extended ? 8 : 4);
  if (extended) {
    head[4] = format.extended << 4;
    head[5] = portTransitionSeconds;
  }
  const out = Buffer.concat([head, ...groups]);
  out.writeUInt32BE(out.length - 4, 0);
  return parameterData(out, cdb.readUInt32BE(6));
}

/**
 * Windows joins the reports of all its paths. So in a large cluster each portal reports only its
 * own group, and a host learns of no more groups than it has paths.
 */
function reportedPorts({ volume, portalGroupTag }: LogicalUnit): readonly VolumePort[] {
  const ports = volume.ports();
  if (ports.length <= portGroupsMax) return ports;
  return ports.filter(({ targetPort }) => targetPort === portalGroupTag);
}

/** Encodes the descriptor of a target port group, with its ALUA state and its single port. */
function portGroup({ targetPort, state }: VolumePort): Buffer {
  const out = Buffer.alloc(12);
  out[0] = accessState[state];
  out[1] = supportedStates;
  out.writeUInt16BE(targetPort, 2);
  out[5] = byImplicitBehaviour;
  out[7] = 1;
  out.writeUInt16BE(targetPort, 10);
  return out;
}

export function setPortGroupsDataBytes(_unit: LogicalUnit, cdb: Buffer): number {
  const lengthBytes = cdb.readUInt32BE(6);
  return lengthBytes > portGroupListBytesMax ? 0 : lengthBytes;
}

export async function setPortGroups(command: ScsiCommand): Promise<ScsiResult> {
  const { cdb, unit, nexus, volumeTask: task } = command;
  const wantedBytes = cdb.readUInt32BE(6);
  if (wantedBytes === 0) return good;
  if (wantedBytes > portGroupListBytesMax || command.dataOutBytes < wantedBytes) {
    return refused(sense.parameterListLength);
  }
  const group = decodeOptimizedGroup(Buffer.concat(command.dataOut), unit.volume.ports());
  if (typeof group !== "number") return refused(group);
  const reply = await unit.volume.moveTo(group);
  if (task.cancelled) return withStatus(scsiStatus.taskAborted);
  if (reply.ok) {
    raisePortsChanged(unit, nexus);
    return good;
  }
  // SPC-4 §6.43: report that the command failed and left the access states unchanged.
  const failed = reply.fault.code === "unavailable";
  return failed ? refused(sense.setPortGroupsFailed) : faultResult(reply.fault);
}

/**
 * Returns the group to make optimized, or the sense data of an error. All other groups become
 * non-optimized, listed or not. List bytes: zero[4], then state[1] zero[1] group[2] per group.
 */
function decodeOptimizedGroup(list: Buffer, ports: readonly VolumePort[]): number | Sense {
  if (list.length < 4 || list.length % 4 !== 0) return sense.parameterListLength;
  const states = new Map<number, number>();
  for (let at = 4; at < list.length; at += 4) {
    const state = list[at]! & 0x0f;
    const group = list.readUInt16BE(at + 2);
    if (!ports.some(({ targetPort }) => targetPort === group)) {
      return invalidFieldInParameters(at + 2);
    }
    if (state !== accessState.optimized && state !== accessState.nonOptimized) {
      return invalidFieldInParameters(at, 3);
    }
    if (states.has(group)) return invalidFieldInParameters(at + 2);
    states.set(group, state);
  }
  const optimized = [...states].filter(([, state]) => state === accessState.optimized);
  if (optimized.length > 1) return invalidFieldInParameters(4, 3);
  if (optimized.length === 1) return optimized[0]![0];
  const serving = ports.find(({ state }) => state === "optimized");
  // The list has only non-optimized groups. If it includes the serving group, any other takes over.
  if (serving === undefined) return sense.setPortGroupsFailed;
  if (!states.has(serving.targetPort)) return serving.targetPort;
  const other = ports.find(({ state }) => state === "nonOptimized");
  return other === undefined ? sense.setPortGroupsFailed : other.targetPort;
}
