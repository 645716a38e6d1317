const units = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];

/** Formats a size with three significant digits, rounded down: "1TiB", "512MiB", "1.23GiB". */
export function sizeText(bytes: number): string {
  let unit = 0;
  let value = bytes;
  while (value >= 1024 && unit < units.length - 1) {
    value /= 1024;
    unit += 1;
  }
  const digits = value >= 100 || Number.isInteger(value) ? 0 : value >= 10 ? 1 : 2;
  const scale = 10 ** digits;
  return `${Math.floor(value * scale) / scale}${units[unit]}`;
}

/**
 * Formats a size without rounding, so that an operator can type it back: like `sizeText` if that is
 * exact, else as a whole number of the largest possible unit, as in "9537MiB".
 */
export function exactSizeText(bytes: number): string {
  const short = sizeText(bytes);
  const shortUnit = units.findLastIndex((name) => short.endsWith(name));
  if (Number.parseFloat(short) * 1024 ** shortUnit === bytes) return short;
  const unit = units.findLastIndex((_, at) => bytes % 1024 ** at === 0);
  return `${bytes / 1024 ** unit}${units[unit]}`;
}
