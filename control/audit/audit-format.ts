import { type Role, roles } from "../../brick/cluster/records/accounts.ts";
import { crc32 } from "../../brick/crc32.ts";

/**
 * A file of the audit log, version 1. One start of one brick writes it, and only ever adds lines.
 * So of two copies with the same name, the longer is the newer.
 *
 *     name         FIRSTMS-SHARE-BRICK-BOOT-NUMBER-CLUSTERMS, then -PROJECT in the share "project"
 *     first line   CRC endisk-audit 1 LASTMS       the CRC-32 covers all that follows it
 *     other lines  one entry each, as JSON
 */

/** Each role has its own share of the log, so that none can push out the entries of another. */
export type Share = Role | "stranger" | "project";
const shares: readonly Share[] = ["stranger", "project", ...roles];

export interface AuditFileName {
  /** The wall clock and the cluster time when the file began. No entry is older. */
  readonly firstMs: number;
  readonly clusterMs: number;
  readonly share: Share;
  readonly project?: string | undefined;
  readonly brick: number;
  readonly boot: number;
  /** The number of the file's first entry within that boot. */
  readonly number: number;
}

export const fileNameForm = new RegExp(
  `^(\\d{1,16})-(${shares.join("|")})-(\\d{1,5})-(\\d{1,16})-(\\d{1,16})-(\\d{1,16})(?:-([a-z0-9.-]{1,32}))?$`,
);
const headerForm = /^[0-9a-f]{8} endisk-audit 1 (\d{16})\n/;
export const headerBytes = 41;
const crcDigits = 8;

export function fileNameText(name: AuditFileName): string {
  const { firstMs, share, brick, boot, number, clusterMs, project = [] } = name;
  return [firstMs, share, brick, boot, number, clusterMs, project].flat().join("-");
}

/** A file has the entries of one share, and within that of projects, those of one project. */
export function seriesOf({ share, project = "" }: Pick<AuditFileName, "share" | "project">) {
  return `${share} ${project}`;
}

/** Returns null for a name of another form. */
export function readFileName(text: string): AuditFileName | null {
  const [, firstMs, share, brick, boot, number, clusterMs, project] = fileNameForm.exec(text) ?? [];
  if (share === undefined) return null;
  const times = { firstMs: Number(firstMs), clusterMs: Number(clusterMs) };
  const origin = { brick: Number(brick), boot: Number(boot), number: Number(number) };
  return { ...times, ...origin, share: share as Share, ...(project && { project }) };
}

/** `lastMs` is the time of the newest entry. Each of the lines ends with a newline. */
export function encodeAuditFile(lastMs: number, lines: string): Buffer {
  const covered = Buffer.from(` endisk-audit 1 ${String(lastMs).padStart(16, "0")}\n${lines}`);
  return Buffer.concat([Buffer.from(crcText(covered)), covered]);
}

/** The time of the newest entry, or null if the bytes do not begin with a header. */
export function lastMsOf(bytes: Buffer): number | null {
  const match = headerForm.exec(bytes.toString("latin1", 0, headerBytes));
  return match === null ? null : Number(match[1]);
}

export function isIntact(bytes: Buffer): boolean {
  const crc = bytes.toString("latin1", 0, crcDigits);
  return lastMsOf(bytes) !== null && crc === crcText(bytes.subarray(crcDigits));
}

export function linesOf(bytes: Buffer): string[] {
  return bytes.toString("utf8", headerBytes).split("\n").slice(0, -1);
}

function crcText(bytes: Buffer): string {
  return crc32(bytes).toString(16).padStart(crcDigits, "0");
}
