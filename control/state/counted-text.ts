import type { IoLimits } from "../../brick/cluster/records/io-limits.ts";
import { type Code, codeName } from "../../brick/cluster/volume-codes.ts";
import { sizeText } from "../../brick/metrics/size-text.ts";

/** Helpers for plurals and lists in messages. */

export function counted(count: number, noun: string): string {
  return `${count} ${noun}${count === 1 ? "" : "s"}`;
}

/** Formats brick numbers, such as "brick 2" or "bricks 1, 3". */
export function bricksText(numbers: readonly number[]): string {
  return `brick${numbers.length === 1 ? "" : "s"} ${numbers.join(", ")}`;
}

export function isAre(count: number): string {
  return count === 1 ? "is" : "are";
}

export function capital(text: string): string {
  return text.slice(0, 1).toUpperCase() + text.slice(1);
}

/** Lists up to `namedMax` names and counts the rest, such as "a, b, c and 7 more". */
export function listText(names: readonly string[], namedMax = 5): string {
  const more = names.length - namedMax;
  return `${names.slice(0, namedMax).join(", ")}${more > 0 ? ` and ${more} more` : ""}`;
}

/** Describes limits, as in "2000 IOPS and 50MiB/s". */
export function limitsText({ iops, bytesPerSecond }: IoLimits): string {
  const parts = [iops && `${iops} IOPS`, bytesPerSecond && `${sizeText(bytesPerSecond)}/s`];
  return parts.filter(Boolean).join(" and ");
}

/** Such as "2 copies", or "code 4+2, compressed". */
export function protectionName(volume: Code & { readonly compress?: boolean }): string {
  const { copies, dataFragments, compress } = volume;
  const plain = copies === 1 ? "1 copy" : `${copies} copies`;
  return `${dataFragments ? `code ${codeName(volume)}` : plain}${compress ? ", compressed" : ""}`;
}
