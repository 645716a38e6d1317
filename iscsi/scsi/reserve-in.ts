import {
  type NexusId,
  namesNexus,
  type Registration,
  reservationType,
  sameNexus,
  type UnitRecord,
} from "../../brick/logical-unit/unit-record.ts";
import type { VolumePort } from "../../brick/volume/volume.ts";
import { faultResult, parameterData, type ScsiCommand, type ScsiResult } from "./command.ts";
import { encodeTransportId } from "./transport-id.ts";

/** PERSISTENT RESERVE IN (SPC-4 §6.15), with one function for each service action. */

type Report = (unit: UnitRecord, ports: readonly VolumePort[]) => Buffer;

function reports(report: Report): (command: ScsiCommand) => Promise<ScsiResult> {
  return async ({ cdb, unit }) => {
    const fresh = await unit.volume.freshUnit();
    if (!fresh.ok) return faultResult(fresh.fault);
    return parameterData(report(fresh.unit, unit.volume.ports()), cdb.readUInt16BE(7));
  };
}

export const readKeys = reports((unit) => {
  const keys = unit.reservations.registrations.map(({ key }) => Buffer.from(key, "hex"));
  return withGeneration(unit, keys);
});

/** Reports the reservation's key, scope and type. Empty if there is no reservation. */
export const readReservation = reports((unit) => {
  const { held, registrations } = unit.reservations;
  if (held === null) return withGeneration(unit, []);
  const out = Buffer.alloc(16);
  // §6.15.3.2: with the all-registrants types the key is zero.
  const holder = registrations.find(({ nexus }) => namesNexus(nexus, held.holder));
  if (!isAllRegistrants(held.type) && holder !== undefined) out.write(holder.key, 0, "hex");
  out[13] = held.type;
  return withGeneration(unit, [out]);
});

/** Byte 2 of REPORT CAPABILITIES: the bits CRH, SIP_C, ATP_C and PTPL_C are set. */
const capabilityFlags = 0x10 | 0x08 | 0x04 | 0x01;
/**
 * Byte 3 of REPORT CAPABILITIES: the type mask is valid (TMV), and commands that do not access the
 * medium always run (ALLOW COMMANDS 100b).
 */
const typesValid = 0x80;
const allowCommands = 0x40;
/** Bytes 4 and 5: PERSISTENT RESERVATION TYPE MASK, one bit for each type. */
const typeMask = [0x80 | 0x40 | 0x20 | 0x08 | 0x02, 0x01] as const;

export const reportCapabilities = reports((unit) => {
  const persists = unit.reservations.aptpl ? 0x01 : 0;
  const flags = [capabilityFlags, typesValid | allowCommands | persists];
  return Buffer.from([0, 8, ...flags, ...typeMask, 0, 0]);
});

/** Reports each registration's key, target port and TransportID, and whether it is the holder. */
export const readFullStatus = reports((unit, ports) => {
  const descriptors = unit.reservations.registrations.flatMap((registration) =>
    perHolding(unit, registration, ports).map(({ nexus, holds }) => {
      const head = Buffer.alloc(24);
      head.write(registration.key, 0, "hex");
      head[12] = (nexus.targetPort === 0 ? 0x02 : 0) | (holds ? 0x01 : 0);
      head[13] = holds ? unit.reservations.held!.type : 0;
      head.writeUInt16BE(nexus.targetPort, 18);
      const transportId = encodeTransportId(nexus.initiatorPort);
      head.writeUInt32BE(transportId.length, 20);
      return Buffer.concat([head, transportId]);
    }),
  );
  return withGeneration(unit, descriptors);
});

/**
 * A registration at all target ports is one descriptor (ALL_TG_PT). But if only one of its nexuses
 * holds the reservation, each port needs its own: R_HOLDER applies to the whole descriptor
 * (§6.15.5).
 */
function perHolding(
  unit: UnitRecord,
  { nexus }: Registration,
  ports: readonly VolumePort[],
): { nexus: NexusId; holds: boolean }[] {
  const { held } = unit.reservations;
  if (held === null) return [{ nexus, holds: false }];
  if (isAllRegistrants(held.type)) return [{ nexus, holds: true }];
  const { holder } = held;
  if (!namesNexus(nexus, holder)) return [{ nexus, holds: false }];
  if (nexus.targetPort !== 0 || holder.targetPort === 0) return [{ nexus, holds: true }];
  const numbers = new Set([holder.targetPort, ...ports.map(({ targetPort }) => targetPort)]);
  return [...numbers].map((targetPort) => {
    const nexusAtPort = { ...nexus, targetPort };
    return { nexus: nexusAtPort, holds: sameNexus(nexusAtPort, holder) };
  });
}

function isAllRegistrants(type: number): boolean {
  return (
    type === reservationType.writeExclusiveAllRegistrants ||
    type === reservationType.exclusiveAccessAllRegistrants
  );
}

/** Prepends the reservation generation and the content's untruncated length, four bytes each. */
function withGeneration(unit: UnitRecord, content: readonly Buffer[]): Buffer {
  const body = Buffer.concat(content);
  const head = Buffer.alloc(8);
  head.writeUInt32BE(unit.reservations.generation, 0);
  head.writeUInt32BE(body.length, 4);
  return Buffer.concat([head, body]);
}
