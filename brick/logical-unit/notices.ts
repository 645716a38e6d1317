import { assert } from "../assert.ts";
import {
  noticedNexusesMax,
  noticesMax,
  registrationsMax,
  type UnitNotice,
  type UnitRecord,
} from "./unit-record.ts";

export type NewNotice = Omit<UnitNotice, "sequence">;

// A single notice (a unit attention to deliver) must be able to address every registrant.
assert(registrationsMax <= noticedNexusesMax);

/**
 * Appends a notice (a unit attention to deliver), and drops the oldest ones beyond the limits. An
 * initiator that missed a notice gets a reset unit attention instead.
 */
export function withNotice(record: UnitRecord, notice: NewNotice): UnitRecord {
  const numbered = { sequence: record.noticeNext, ...notice };
  const notices = [...record.notices, numbered].slice(-noticesMax);
  let named = notices.reduce((sum, notice) => sum + namedBy(notice), 0);
  while (named > noticedNexusesMax) named -= namedBy(notices.shift()!);
  return { ...record, notices, noticeNext: record.noticeNext + 1 };
}

function namedBy({ nexuses }: UnitNotice): number {
  return nexuses?.length ?? 0;
}
