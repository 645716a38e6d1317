/** Formats sizes in powers of 1024 and rates in powers of 1000, as operators expect. */

export interface Quantity {
  readonly value: string;
  readonly unit: string;
}

const units = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"] as const;
export type SizeUnit = (typeof units)[number];

export function bytesOf(unit: SizeUnit): number {
  return 1024 ** units.indexOf(unit);
}

/** Rounds to two or three digits, which is enough to compare sizes at a glance. */
function digits(value: number): string {
  const text = value < 9.95 ? value.toFixed(1) : value.toFixed(0);
  return text.replace(/\.0$/, "");
}

function unitOf(bytes: number): SizeUnit {
  // 1023.9 GiB would be rounded to 1024 GiB.
  const at = units.findLastIndex((unit) => bytes >= 1023.5 * (bytesOf(unit) / 1024));
  return units[Math.max(0, at)]!;
}

export function size(bytes: number): Quantity {
  const unit = unitOf(bytes);
  return { value: digits(bytes / bytesOf(unit)), unit };
}

export function sizeText(bytes: number): string {
  const { value, unit } = size(bytes);
  return `${value} ${unit}`;
}

/** Formats usage as "5.3 of 8 TiB", or as "120 GiB of 8 TiB" if the used part is much smaller. */
export function partText(bytes: number, ofBytes: number): string {
  const whole = size(ofBytes);
  const part = bytes / bytesOf(whole.unit as SizeUnit);
  const text = bytes === 0 || part >= 1 ? digits(part) : sizeText(bytes);
  return `${text} of ${whole.value} ${whole.unit}`;
}

/** Formats a rate in MB/s. The unit is fixed, so that table rows are easy to compare. */
export function megabytes(bytesPerSecond: number): string {
  const value = bytesPerSecond / 1e6;
  return value < 0.05 ? "0" : digits(value);
}

export function milliseconds(ms: number | undefined): string {
  if (ms === undefined) return "–";
  return ms < 0.05 ? "<0.1" : digits(ms);
}

export function percent(part: number, whole: number): number {
  return whole === 0 ? 0 : Math.min(100, Math.max(0, (part / whole) * 100));
}
