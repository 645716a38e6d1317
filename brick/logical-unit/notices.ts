import { assert } from "../assert.ts";
import {
  noticedNexusesMax,
  noticesMax,
  registrationsMax,
  type UnitNotice,
  type UnitRecord,
} from "./unit-record.ts";

export type NewNotice = Omit<UnitNotice, "sequence">;

// The newest notice always fits: it names at most all registrants.
assert(registrationsMax <= noticedNexusesMax);

/**
 * Appends a notice, and drops the oldest ones beyond the limits. An initiator that missed a notice
 * gets a reset unit attention instead.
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
