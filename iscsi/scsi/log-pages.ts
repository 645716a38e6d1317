import { parameterData, refused, type ScsiCommand, type ScsiResult } from "./command.ts";
import type { LogicalUnit } from "./logical-unit.ts";
import { invalidFieldInCdb } from "./sense.ts";
import { thresholdSets } from "./space-threshold.ts";

/** LOG SENSE and the log pages (SPC-4 §6.8 and §7.3, SBC-4 §6.4). Nothing is counted or saved. */

/** A log parameter: its code, and its value without the control and length bytes. */
type Parameter = readonly [code: number, content: readonly number[]];

interface LogPage {
  readonly page: number;
  readonly subpage: number;
  readonly parameters: (unit: LogicalUnit) => readonly Parameter[];
}

/** The supported log pages, sorted by page code, as pages 00 and 00/FF list them. */
const logPages: readonly LogPage[] = [
  { page: 0x0c, subpage: 0, parameters: provisioningParameters },
  // The Informational Exceptions page reports no exception and an unknown temperature.
  { page: 0x2f, subpage: 0, parameters: () => [[0x0000, [0x00, 0x00, 0xff, 0x00]]] },
];

const allSubpages = 0xff;
/** The control byte of each log parameter: DU 0, TSD 0, binary list format (11b). */
const parameterControl = 0x03;
const scope = { thisUnit: 0x01, shared: 0x02 } as const;

/** SBC-4 §6.4.4: the free space is shared by all units, the used space is this unit's own. */
function provisioningParameters(unit: LogicalUnit): readonly Parameter[] {
  const { freeBytes, usedBytes } = unit.volume.space();
  return [
    [0x0001, resourceCount(freeBytes, scope.shared)],
    [0x0002, resourceCount(usedBytes, scope.thisUnit)],
  ];
}

/** Encodes an amount of free or used space. Field sizes in bytes: count[4] scope[1] zero[3]. */
function resourceCount(bytes: number, resourceScope: number): number[] {
  const count = Buffer.alloc(8);
  count.writeUInt32BE(thresholdSets(bytes), 0);
  count[4] = resourceScope;
  return [...count];
}

export function logSense(command: ScsiCommand): ScsiResult {
  const { cdb, unit } = command;
  // Refuse the SP (save parameters) bit, since logs are not saved. The obsolete PPC bit is ignored.
  if ((cdb[1]! & 0x01) !== 0) return refused(invalidFieldInCdb(1, 0));
  const page = cdb[2]! & 0x3f;
  const subpage = cdb[3]!;
  const from = cdb.readUInt16BE(5);
  const allocationLength = cdb.readUInt16BE(7);
  if (page === 0) {
    if (subpage !== 0 && subpage !== allSubpages) return refused(invalidFieldInCdb(3));
    if (from !== 0) return refused(invalidFieldInCdb(5));
    return parameterData(withHead(0, subpage, supportedPages(subpage)), allocationLength);
  }
  const found = logPages.find((logPage) => logPage.page === page);
  if (found === undefined) return refused(invalidFieldInCdb(2, 5));
  if (found.subpage !== subpage) return refused(invalidFieldInCdb(3));
  const parameters = found.parameters(unit);
  // §6.8: PARAMETER POINTER must not be past the last parameter.
  if (from > parameters.at(-1)![0]) return refused(invalidFieldInCdb(5));
  const wanted = parameters.filter(([code]) => code >= from);
  const content = wanted.flatMap(([code, bytes]) => {
    return [code >>> 8, code & 0xff, parameterControl, bytes.length, ...bytes];
  });
  return parameterData(withHead(page, subpage, content), allocationLength);
}

function supportedPages(subpage: number): number[] {
  const pages = [{ page: 0, subpage: 0 }, ...logPages.map(({ page }) => ({ page, subpage: 0 }))];
  if (subpage === 0) return pages.map(({ page }) => page);
  pages.splice(1, 0, { page: 0, subpage: allSubpages });
  return pages.flatMap((logPage) => [logPage.page, logPage.subpage]);
}

/** The DS (disable save) bit of a log page, set because pages are never saved. */
const disableSave = 0x80;

/** Prepends the header of a log page. Field sizes in bytes: page[1] subpage[1] length[2]. */
function withHead(page: number, subpage: number, content: readonly number[]): Buffer {
  const subpageFormat = subpage === 0 ? 0 : 0x40;
  const head = [disableSave | subpageFormat | page, subpage, content.length >>> 8];
  return Buffer.from([...head, content.length & 0xff, ...content]);
}
