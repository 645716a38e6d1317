import assert from "node:assert/strict";
import { test } from "node:test";
import { runBackupHistory } from "./backup-history.ts";

test("no backup loses data while two clusters write to a repository and two machines prune it", async () => {
  for (let seed = 1; seed <= Number(process.env.SEEDS ?? 4); seed += 1) {
    const { loss, backups, kills, freedBytes } = await runBackupHistory(seed, 60);
    if (process.env.SEEDS) console.log(seed, { loss, backups, kills, freedBytes });
    assert.equal(loss, null, `seed ${seed}`);
    assert.ok(backups > 10 && kills > 10 && freedBytes > 0, `seed ${seed} tried too little`);
  }
});
