import type { Prng } from "../../../brick/platform/prng.ts";

/** Turns a valid request into one with boundary values and values of the wrong type. */

const numbers = [
  0,
  1,
  5,
  255,
  65_535,
  65_536,
  2 ** 31,
  2 ** 52,
  2 ** 53 - 2 ** 20,
  2 ** 53,
  2 ** 62,
];
const texts = ["", " ", "-", "constructor", "__proto__", "a".repeat(63), "b".repeat(300), "\u0130"];

export function withAnyValues(prng: Prng, usualFields: object): object {
  const fields: Record<string, unknown> = { ...usualFields };
  for (const [field, usual] of Object.entries(fields)) {
    if (prng.chance(0.6)) continue;
    if (typeof usual === "number") fields[field] = prng.pick(numbers) * (prng.chance(0.1) ? -1 : 1);
    else if (typeof usual === "string") fields[field] = prng.pick(texts);
    else if (typeof usual === "boolean") fields[field] = !usual;
    else fields[field] = { user: prng.pick(texts) };
  }
  return fields;
}
