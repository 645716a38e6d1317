import assert from "node:assert/strict";
import { test } from "node:test";
import { runArchiveHistory } from "./backup-history.ts";

test("two clusters and two pruners share a repository for weeks, and no archive loses data", async () => {
  for (let seed = 1; seed <= Number(process.env.SEEDS ?? 4); seed += 1) {
    const { loss, archives, kills, freedBytes } = await runArchiveHistory(seed, 60);
    if (process.env.SEEDS) console.log(seed, { loss, archives, kills, freedBytes });
    assert.equal(loss, null, `seed ${seed}`);
    assert.ok(archives > 10 && kills > 10 && freedBytes > 0, `seed ${seed} tried too little`);
  }
});
