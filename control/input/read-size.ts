import { type Reading, readMultiple } from "./read-number.ts";

const noSize = "is not a size: write a number and a unit, as in 512MiB, 64GiB or 1TiB";
const noRate = "is not a rate: write bytes or bits per second, as in 20MiB/s or 100Mbit/s";

const powerOf = (prefix: string) => " kmgtp".indexOf(prefix.toLowerCase());

/**
 * Reads a size in whole bytes. kB, MB and GB are powers of 1000. K, Ki and KiB are 1024, as for
 * qemu-img and Kubernetes. A bare number counts in `unitBytes`, the unit of a form's field.
 */
export function readSize(text: string, unitBytes = 1): Reading<number> {
  const [, number = "", unit = "", prefix = " ", binary, bytes] =
    /^([^a-z]*)((?:([kmgtp])(i)?)?(b|bytes?)?)$/i.exec(text.trim()) ?? [];
  const base = bytes !== undefined && binary === undefined ? 1000 : 1024;
  const size = readMultiple(number, unit === "" ? unitBytes : base ** powerOf(prefix), noSize);
  if (size.fault !== undefined) return size;
  return size.value >= 1 ? { value: Math.round(size.value) } : { fault: noSize };
}

/** Reads a rate in bytes per second: a size with or without "/s", or bits, as in "100Mbit". */
export function readRate(text: string, unitBytes = 1): Reading<number> {
  const amount = text
    .trim()
    .replace(/(?:\/s|\/sec|(?<=B)ps)$/, "")
    .trim();
  const [, number, prefix = " ", binary = "", word = ""] =
    /^([^a-z]*)(?:([kmgtp])(i)?)?(b|bits?|bps)$/i.exec(amount) ?? [];
  // Networks write Mb/s for bits, and people in a hurry write it for bytes.
  if (word === "b" && !/[kmgtp]ib$/.test(amount)) {
    const start = `${number!.trim()}${prefix.trim().toUpperCase()}${binary}`;
    return { fault: `is ambiguous: write ${start}B/s for bytes, or ${start}bit/s for bits` };
  }
  const bitsBytes = (binary === "" ? 1000 : 1024) ** powerOf(prefix) / 8;
  const rate = word.length > 1 ? readSize(number!, bitsBytes) : readSize(amount, unitBytes);
  return rate.fault === noSize ? { fault: noRate } : rate;
}
