import assert from "node:assert/strict";
import { isDeepStrictEqual } from "node:util";
import { Prng } from "../../../brick/platform/prng.ts";
import { RaftStore, type StoreReport } from "../raft-store.ts";
import type { Loaded } from "../raft-types.ts";
import { FakeDisk } from "./disk.ts";
import { Script } from "./script.ts";

/** Helpers that fill a Raft store on an in-memory disk, open it, and check it after damage. */

/** A preallocation small enough for the tests to exhaust it. */
const testAheadBytes = 2048;

export interface Opened {
  store: RaftStore;
  loaded: Loaded;
  report: StoreReport;
  persisted: { ticket: number };
}

export async function openStore(disk: FakeDisk): Promise<Opened> {
  const persisted = { ticket: 0 };
  const opened = await RaftStore.open({
    disk: disk.mount(),
    folder: "raft",
    onPersisted: (ticket) => {
      persisted.ticket = ticket;
    },
    onFailure: (reason) => {
      throw reason;
    },
    waitForSpace: () => new Promise((resolve) => setImmediate(resolve)),
    aheadBytes: testAheadBytes,
  });
  assert(opened.ok);
  const { store, loaded, report } = opened;
  return { store, loaded, report, persisted };
}

export async function settle(opened: Opened, ticket: number): Promise<void> {
  for (let turn = 0; opened.persisted.ticket < ticket; turn += 1) {
    assert(turn < 10_000, "the store answers");
    await new Promise((resolve) => setImmediate(resolve));
  }
}

/** Fills a store with random writes and restarts. Returns the disk and the writes' generator. */
export async function filledStore(seed: number, count: number) {
  const disk = new FakeDisk();
  const prng = new Prng(seed);
  const script = new Script(prng);
  let opened = await openStore(disk);
  for (let at = 0; at < count; at += 1) {
    const work = script.next();
    opened.store.persist(work);
    if (prng.chance(0.7)) await settle(opened, work.ticket);
    if (prng.chance(0.05)) {
      await settle(opened, work.ticket);
      await opened.store.close();
      opened = await openStore(disk);
      assert.deepEqual(opened.loaded, script.model.load());
      assert.equal(opened.report.damage.length, 0);
    }
  }
  opened.store.persist(script.next());
  await settle(opened, script.works.length);
  await opened.store.close();
  return { disk, script };
}

/** Checks a store opened after damage to one file: losses are reported, the rest is intact. */
export function checkHarmed(found: {
  loaded: Loaded;
  report: StoreReport;
  truth: Loaded;
  what: string;
}): void {
  const { loaded, report, truth, what } = found;
  const { lostThroughIndex } = report;
  assert.equal(loaded.hardState?.term, truth.hardState?.term, what);
  assert.equal(loaded.hardState?.votedFor, truth.hardState?.votedFor, what);
  // Anything after the last flush counts as a torn write. If damage moved data there from elsewhere
  // in the file, the gap that it left must be reported.
  const isWhole = isDeepStrictEqual(loaded.entries, truth.entries);
  const isReported = report.damage.length > 0 && (report.holes > 0 || lostThroughIndex !== null);
  assert(report.torn === null || isWhole || isReported, `${what}: taken for a torn write`);
  const from = loaded.snapshot?.index ?? 0;
  const trueFrom = truth.snapshot?.index ?? 0;
  assert(from <= trueFrom, `${what}: a snapshot that nobody took`);
  if (from === trueFrom) {
    assert(isDeepStrictEqual(loaded.snapshot, truth.snapshot), `${what}: another snapshot`);
  }
  const known = new Map(truth.entries.map((entry) => [entry.index, entry]));
  for (const entry of loaded.entries) {
    const original = known.get(entry.index);
    if (original === undefined) {
      // An unexpected entry is acceptable if a newer snapshot covers it, or the log's end was lost.
      const mayBe = entry.index <= trueFrom || lostThroughIndex !== null;
      assert(mayBe, `${what}: entry ${entry.index} was written by nobody`);
      continue;
    }
    // The lost end of the log may have overwritten this entry. The leader will replace it.
    if (lostThroughIndex !== null && original.term !== entry.term) continue;
    assert.equal(entry.term, original.term, what);
    if ("payload" in entry) assert.deepEqual(entry, original, what);
  }
  const reached = loaded.entries.at(-1)?.index ?? from;
  const lastIndex = truth.entries.at(-1)?.index ?? trueFrom;
  if (lostThroughIndex === null) assert.equal(reached, lastIndex, `${what}: silently lost`);
  else {
    assert(lostThroughIndex >= lastIndex, what);
    assert.deepEqual(loaded.hardState?.healing?.throughIndex, lostThroughIndex, what);
  }
}
