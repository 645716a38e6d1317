import assert from "node:assert/strict";
import { test } from "node:test";
import type { ReserveOut, UnitOutcome } from "../../../brick/logical-unit/unit-record.ts";
import { newUnit } from "../../../brick/logical-unit/unit-record.ts";
import type { BrickNumber } from "../../../brick/sizes.ts";
import { SimCluster, someSeeds } from "../sim-cluster.ts";

/** Only a power loss of all bricks clears persistent reservations, and only without APTPL. */

const nexus = { initiatorPort: "iqn.2026-11.example:host,i,0x00023d000001", targetPort: 2 };
const key = "00000000000000aa";
const zero = "0000000000000000";

async function startReserved(seed: number, bricks: number, aptpl: boolean): Promise<SimCluster> {
  const cluster = await SimCluster.start({ seed, bricks, copies: Math.min(2, bricks) });
  assert.equal(await reserveOut(cluster, bricks, "register", aptpl), "done");
  assert.equal(await reserveOut(cluster, 1, "reserve", aptpl), "done");
  return cluster;
}

/** Sends PERSISTENT RESERVE OUT, and retries as an initiator does on BUSY. */
async function reserveOut(
  cluster: SimCluster,
  through: BrickNumber,
  action: "register" | "reserve",
  aptpl: boolean,
): Promise<UnitOutcome> {
  const change: ReserveOut = {
    type: "reserveOut",
    nexus,
    action,
    reservation: action === "reserve" ? 3 : null,
    key: action === "register" ? zero : key,
    actionKey: action === "register" ? key : zero,
    aptpl,
    allTargetPorts: false,
    initiatorPorts: [],
    move: null,
  };
  for (let attempt = 0; attempt < 100; attempt += 1) {
    const asked = cluster.volumeAt(through)?.changeUnit(change);
    const changed = asked === undefined ? null : await cluster.world.complete(asked, 120_000);
    if (changed?.ok) return changed.outcome;
    await cluster.run(200);
  }
  throw new Error(`${action} through brick ${through}: no answer`);
}

const reservationsOf = ({ state }: SimCluster) =>
  (Object.values(state.units)[0] ?? newUnit).reservations;
const isReserved = (cluster: SimCluster) => reservationsOf(cluster).held !== null;

for (const bricks of [1, 3]) {
  for (const aptpl of [false, true]) {
    for (const seed of someSeeds(3)) {
      const kept = aptpl ? "keeps" : "ends";
      test(`power loss of all ${bricks} bricks ${kept} reservations, seed ${seed}`, async () => {
        const cluster = await startReserved(seed, bricks, aptpl);
        await cluster.reboot(...cluster.bricks);
        assert.equal(isReserved(cluster), aptpl);
        assert.equal(reservationsOf(cluster).generation, 0);
        // Another initiator may register now, and its registration stays.
        const expected = aptpl ? "reservation_conflict" : "done";
        assert.equal(await reserveOut(cluster, 1, "register", aptpl), expected);
        assert.equal(reservationsOf(cluster).registrations.length, 1);
      });
    }
  }
}

for (const seed of someSeeds(3)) {
  test(`restarts of one or two bricks at a time keep reservations, seed ${seed}`, async () => {
    const cluster = await startReserved(seed, 3, false);
    for (const brick of [1, 2, 3, 2, 1]) {
      await cluster.reboot(brick);
      assert.equal(isReserved(cluster), true, `after brick ${brick}`);
    }
    for (const pair of [
      [1, 2],
      [2, 3],
      [3, 1],
    ]) {
      await cluster.reboot(...pair);
      assert.equal(isReserved(cluster), true, `after bricks ${pair}`);
    }
  });

  test(`a power loss clears reservations once, even if a brick returns late, seed ${seed}`, async () => {
    const cluster = await startReserved(seed, 3, false);
    cluster.crash(...cluster.bricks);
    await cluster.run(50);
    await cluster.boot(1, 3);
    assert.equal(await reserveOut(cluster, 3, "register", false), "done");
    assert.equal(isReserved(cluster), false);
    await cluster.bringBack(2);
    assert.equal(reservationsOf(cluster).registrations.length, 1, "the late one ends nothing more");
  });
}
