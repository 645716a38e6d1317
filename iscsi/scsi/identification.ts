import type { LogicalUnit } from "./logical-unit.ts";

/** Names of a unit, its target and its ports: VPD pages 83 and 88 (SPC-4 §7.8.5, §7.8.12). */

export const vendor = "ENDISK  ";

const association = { unit: 0x00, port: 0x10, device: 0x20 } as const;
const codeSet = { binary: 1, ascii: 2, utf8: 3 } as const;
const designatorType = { t10: 1, naa: 3, relativePort: 4, portGroup: 5, name: 8 } as const;
const protocolIscsi = 0x50;
const hasProtocol = 0x80;

/** Encodes a designator. Field sizes in bytes: code-set[1] kind[1] zero[1] length[1] content. */
function designator(codes: number, kind: number, content: Buffer): Buffer {
  return Buffer.concat([Buffer.from([codes, kind, 0, content.length]), content]);
}

export function deviceIdentification(unit: LogicalUnit): Buffer {
  const { wwn } = unit.volume.info;
  const number = Buffer.alloc(4);
  number.writeUInt16BE(unit.portalGroupTag, 2);
  const portBinary = protocolIscsi | codeSet.binary;
  const port = association.port | hasProtocol;
  return Buffer.concat([
    designator(codeSet.binary, association.unit | designatorType.naa, Buffer.from(wwn, "hex")),
    designator(
      codeSet.ascii,
      association.unit | designatorType.t10,
      Buffer.from(`${vendor}${wwn}`, "latin1"),
    ),
    designator(portBinary, port | designatorType.relativePort, number),
    designator(portBinary, port | designatorType.portGroup, number),
    portName(unit, unit.portalGroupTag),
    designator(
      protocolIscsi | codeSet.utf8,
      association.device | hasProtocol | designatorType.name,
      scsiName(unit.targetName),
    ),
  ]);
}

/** RFC 7143 §4.7.1: the name of a SCSI target port. */
function portName(unit: LogicalUnit, targetPort: number): Buffer {
  const name = `${unit.targetName},t,0x${targetPort.toString(16).padStart(4, "0")}`;
  const kind = association.port | hasProtocol | designatorType.name;
  return designator(protocolIscsi | codeSet.utf8, kind, scsiName(name));
}

/** Encodes a SCSI name string: zero-terminated, padded to four bytes (SPC-4 §7.8.5.11). */
function scsiName(text: string): Buffer {
  const bytes = Buffer.from(text, "utf8");
  return Buffer.concat([bytes, Buffer.alloc(4 - (bytes.length % 4))]);
}

/** Encodes the SCSI Ports VPD page: each target port's number and designators. */
export function scsiPorts(unit: LogicalUnit): Buffer {
  return Buffer.concat(
    unit.volume.ports().map(({ targetPort }) => {
      const name = portName(unit, targetPort);
      const head = Buffer.alloc(12);
      head.writeUInt16BE(targetPort, 2);
      head.writeUInt16BE(name.length, 10);
      return Buffer.concat([head, name]);
    }),
  );
}
