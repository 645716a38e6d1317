import { writeUint64 } from "../../brick/memory/uint64.ts";
import {
  atomicBlocksMax,
  compareAndWriteBlocksMax,
  transferBytesMax,
  unmapBlocksMax,
  unmapDescriptorsMax,
  writeSameBlocksMax,
} from "../wire/limits.ts";
import { blockBytes } from "./cdb.ts";
import { thirdPartyCopy } from "./copy-capabilities.ts";
import { deviceIdentification, scsiPorts } from "./identification.ts";
import { type LogicalUnit, unitBlocks } from "./logical-unit.ts";
import { thresholdExponent } from "./space-threshold.ts";

/** Vital product data pages, each without its four-byte header (SPC-4 §7.8, SBC-4 §6.6). */

/** The optimal granularity is 4 KiB: a smaller write costs just as much. */
const granularityBlocks = 8;
/**
 * QEMU allocates two bitmaps with a bit for each unit of unmapping, which at 1 PiB would be 32 GiB
 * each. So the unit grows beyond 16 TiB, up to the 1 MiB that ESXi allows. Smaller unmaps work too.
 */
const unmapUnitsMax = 2 ** 32;

/** The supported VPD pages, sorted by page code because page 00 lists them in this order. */
export const vpdPages: ReadonlyMap<number, (unit: LogicalUnit) => Buffer> = new Map([
  [0x00, () => Buffer.from([...vpdPages.keys()])],
  [0x80, (unit: LogicalUnit) => Buffer.from(unit.volume.info.wwn, "latin1")],
  [0x83, deviceIdentification],
  [0x86, extendedInquiry],
  [0x87, modePagePolicy],
  [0x88, scsiPorts],
  [0x8f, thirdPartyCopy],
  [0xb0, blockLimits],
  [0xb1, blockCharacteristics],
  [0xb2, logicalBlockProvisioning],
]);

function extendedInquiry(): Buffer {
  const content = Buffer.alloc(0x3c);
  content[1] = 0x07; // HEADSUP, ORDSUP, SIMPSUP
  return content;
}

/** Every mode page and subpage is shared by all initiators and ports (policy 0). */
function modePagePolicy(): Buffer {
  return Buffer.from([0x3f, 0xff, 0x00, 0x00]);
}

function blockLimits(unit: LogicalUnit): Buffer {
  const unmapUnitBlocks = 2 ** Math.ceil(Math.log2(unitBlocks(unit) / unmapUnitsMax));
  const page = Buffer.alloc(0x40);
  page[4] = 0x01; // WSNZ
  page[5] = compareAndWriteBlocksMax;
  page.writeUInt16BE(granularityBlocks, 6);
  page.writeUInt32BE(transferBytesMax / blockBytes, 8);
  page.writeUInt32BE((1024 * 1024) / blockBytes, 12); // optimal transfer length
  page.writeUInt32BE(unmapBlocksMax, 20);
  page.writeUInt32BE(unmapDescriptorsMax, 24);
  page.writeUInt32BE(Math.max(granularityBlocks, unmapUnitBlocks), 28);
  page.writeUInt32BE(0x8000_0000, 32); // UGAVALID, aligned at 0
  writeUint64(page, writeSameBlocksMax, 36);
  // The atomic write limits: maximum length, no alignment, granularity, no boundaries.
  page.writeUInt32BE(atomicBlocksMax, 44);
  page.writeUInt32BE(0, 48);
  page.writeUInt32BE(1, 52);
  return page.subarray(4);
}

function blockCharacteristics(): Buffer {
  const content = Buffer.alloc(0x3c);
  content.writeUInt16BE(1, 0); // non-rotating
  content[3] = 0x40; // WABEREQ 01b: after a block erase reads succeed
  return content;
}

/** Reports thin provisioning: UNMAP and WRITE SAME can unmap, and unmapped blocks read as zeros. */
function logicalBlockProvisioning(): Buffer {
  return Buffer.from([thresholdExponent, 0xe0 | 0x04, 0x02, 0x00]);
}
