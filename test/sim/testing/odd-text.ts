import type { Prng } from "../../../brick/platform/prng.ts";

const pieces = [
  ...["", " ", "0", "00", "13", "99", "1e9", "9".repeat(25), "-1", ".", ":", ":::", "%", "%zz"],
  ...["[", "]", ",", "=", "+", "Z", "\n", "\u0130", "\ud800", "constructor", "__proto__"],
  "x".repeat(300),
];

/** Returns a slightly corrupted form of `usual`, or an unrelated awkward string. */
export function oddText(prng: Prng, usual: string): string {
  const parts = usual.match(/\d+|[A-Za-z]+|./g) ?? [];
  if (parts.length === 0 || prng.chance(0.3)) return prng.pick(pieces);
  const numbers = [...parts.keys()].filter((at) => /\d/.test(parts[at]!));
  if (numbers.length > 0 && prng.chance(0.5)) {
    // Keep the format but change a number, which gives values such as month 13.
    const at = prng.pick(numbers);
    parts[at] = parts[at]!.replaceAll(/\d/g, () => String(prng.between(0, 9)));
  } else parts.splice(prng.between(0, parts.length - 1), prng.between(0, 1), prng.pick(pieces));
  return parts.join("");
}
