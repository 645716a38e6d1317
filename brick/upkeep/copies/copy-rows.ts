import { balanceRow } from "./balance-row.ts";
import { classRow, shedRow } from "./class-rows.ts";
import type { CopyRow } from "./copy-row.ts";
import { pinRow } from "./pin-row.ts";
import { raiseRow, repairRow } from "./repair-rows.ts";

/** The causes for which chunks are copied. */
export const copyRows = {
  repair: repairRow,
  raise: raiseRow,
  rebalance: balanceRow,
  pin: pinRow,
  class: classRow,
  shed: shedRow,
} satisfies Record<string, CopyRow>;

export type CopyCause = keyof typeof copyRows;
