import assert from "node:assert/strict";
import { Prng } from "../../brick/platform/prng.ts";
import type { Loaded } from "../../control/raft/raft-types.ts";
import type { FakeDisk } from "../../control/raft/testing/disk.ts";
import { checkHarmed, filledStore, openStore } from "../../control/raft/testing/store.ts";
import { damageBytes, pageDamages } from "./page-damage.ts";

/** Maximum number of operations on a store before it is damaged. */
const worksMax = 60;
const damagesPerStore = 40;

export interface RaftRotReport {
  damages: number;
  /** The number of damaged stores that still had all acknowledged entries. */
  whole: number;
  /** The number of stores with entries that lost their payload, which other servers can supply. */
  holes: number;
  /** The number of stores that reported possibly lost entries. Such a server must not lead yet. */
  lost: number;
}

/**
 * Damages one Raft file (log, tail, vote or snapshot) and reopens the store. The store must have
 * all acknowledged entries or report what is missing. It must never return different content for an
 * index and term, an older vote, or an invented entry. A second open must give the same result.
 */
export async function raftRot(seed: number, damagesMin: number): Promise<RaftRotReport> {
  const prng = new Prng(seed);
  const report = { damages: 0, whole: 0, holes: 0, lost: 0 };
  while (report.damages < damagesMin) {
    const { disk, script } = await filledStore(prng.between(1, 2 ** 31), prng.between(5, worksMax));
    const truth = script.model.load();
    for (let left = damagesPerStore; left > 0; left -= 1) {
      const copy = disk.copy();
      const files = [...copy.names].filter(([, { content }]) => content.length > 0);
      const [name, file] = prng.pick(files);
      const how = prng.pick(pageDamages);
      file.content = damageBytes(file.content, how, prng);
      report.damages += 1;
      await examine(copy, truth, report, `damage ${report.damages}: ${how} of ${name}`);
    }
  }
  return report;
}

async function examine(
  disk: FakeDisk,
  truth: Loaded,
  counts: RaftRotReport,
  what: string,
): Promise<void> {
  const { store, loaded, report } = await openStore(disk);
  checkHarmed({ loaded, report, truth, what });
  if (report.lostThroughIndex !== null) counts.lost += 1;
  else if (report.holes > 0) counts.holes += 1;
  else counts.whole += 1;
  await store.close();
  const again = await openStore(disk);
  assert.deepEqual(again.loaded, loaded, `${what}: opened once more it finds something else`);
  assert.deepEqual(again.report.damage, [], `${what}: the damage is still there`);
  await again.store.close();
}
