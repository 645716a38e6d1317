import assert from "node:assert/strict";
import { test } from "node:test";
import { askedCount } from "../../tiers/run-size.ts";
import { runBackupHistory } from "./backup-history.ts";

test("no backup loses data while two clusters write to a repository and two machines prune it", async () => {
  const first = Number(process.env.SEED ?? 1);
  for (let seed = first; seed < first + (askedCount ?? 4); seed += 1) {
    const { loss, backups, kills, freedBytes } = await runBackupHistory(seed, 60);
    if (askedCount) console.log(seed, { loss, backups, kills, freedBytes });
    assert.equal(loss, null, `seed ${seed}`);
    assert.ok(backups > 10 && kills > 10 && freedBytes > 0, `seed ${seed} tried too little`);
  }
});
