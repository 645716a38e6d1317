import assert from "node:assert/strict";
import { test } from "node:test";
import { sized } from "../../tiers/run-size.ts";
import { SimCluster, slowCopies } from "../sim-cluster.ts";
import { isRepairIdle, startWithData } from "../testing/replication.ts";

/** One of three bricks is lost permanently, with its Raft vote and its data. */

for (const lost of sized({ gate: [1], release: [1, 2, 3] })) {
  test(`brick ${lost} of three is lost while it is a voter, and can be replaced`, async () => {
    const cluster = await SimCluster.start();
    const [through, other] = [1, 2, 3].filter((number) => number !== lost) as [number, number];
    await cluster.disk.fill(48, { through });
    cluster.dismiss(lost);
    await cluster.until(() => cluster.isDown(lost));
    await cluster.submit({ type: "removeBrick", number: lost, drained: false, force: true });
    await cluster.until(() => !cluster.state.bricks[lost]!.voter, 120_000);
    const fresh = await cluster.join();
    const votes = () => Object.values(cluster.state.bricks).filter((brick) => brick.voter).length;
    await cluster.until(() => votes() === 3, 300_000);
    await cluster.until(() => cluster.isWhole(), 300_000);
    await cluster.until(() => isRepairIdle(cluster), 300_000);
    // Take down one more voter, which also holds copies of the lost brick's data.
    cluster.crash(other);
    await cluster.disk.verify({ through });
    await cluster.disk.verify({ through: fresh });
  });
}

for (const lost of sized({ gate: [1], release: [1, 2] })) {
  test(`brick ${lost} of three is lost while brick 3 drains: the others continue`, async () => {
    const cluster = await startWithData({ bricks: 3, copyBytesPerSecondMax: slowCopies });
    await cluster.disk.fill(300);
    await cluster.submit({ type: "drainBrick", number: 3, drain: true });
    await cluster.run(10_000);
    assert.ok(!isRepairIdle(cluster), "it is to be lost before the other one is empty");
    cluster.dismiss(lost);
    await cluster.until(() => cluster.isDown(lost));
    await cluster.submit({ type: "removeBrick", number: lost, drained: false, force: true });
    await cluster.disk.verify({ through: 3 - lost });
  });
}
