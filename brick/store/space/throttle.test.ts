import assert from "node:assert/strict";
import { test } from "node:test";
import { SimWorld } from "../../../test/sim/platform/sim-platform.ts";
import { KiB, MiB } from "../../sizes.ts";
import { Throttle, waitMsMax } from "./throttle.ts";

const chunkBytes = 4 * KiB;

function bench(rates: { hosts: number; upkeep: number }) {
  const world = new SimWorld(1);
  const bytesPerSecond = (isUpkeep: boolean) => (isUpkeep ? rates.upkeep : rates.hosts);
  const { clock } = world.platform(1);
  const throttle = new Throttle({ clock, waitingBytesMax: 8 * MiB, bytesPerSecond });
  /** Keeps eight chunks queued, and counts the admitted bytes and the rejected chunks. */
  const press = (isUpkeep: boolean) => {
    const counts = { admittedBytes: 0, turnedAway: 0 };
    const send = () =>
      throttle.wait(chunkBytes, isUpkeep, (isAdmitted) => {
        if (isAdmitted) counts.admittedBytes += chunkBytes;
        else counts.turnedAway += 1;
        clock.after(0, send);
      });
    for (let at = 0; at < 8; at += 1) send();
    return counts;
  };
  return { world, throttle, press };
}

function assertNear(bytes: number, wantedBytes: number): void {
  assert.ok(Math.abs(bytes / wantedBytes - 1) < 0.05, `${bytes} for ${wantedBytes}`);
}

test("with an infinite rate, the throttle admits every chunk at once", () => {
  const { throttle } = bench({ hosts: Number.POSITIVE_INFINITY, upkeep: Number.POSITIVE_INFINITY });
  for (let at = 0; at < 1000; at += 1) assert.ok(throttle.admitNow(MiB, at % 2 === 0));
  assert.equal(throttle.isThrottling, false);
});

test("chunks are admitted at the set rate, and none overtakes the queue", async () => {
  const { world, throttle, press } = bench({ hosts: MiB, upkeep: 2 * MiB });
  const hosts = press(false);
  await world.runFor(10_000);
  assertNear(hosts.admittedBytes, 10 * MiB);
  assert.equal(throttle.admitNow(1, false), false);
  assert.ok(throttle.isThrottling);
});

test("while background work is writing, hosts get a sixteenth of its rate", async () => {
  const { world, press } = bench({ hosts: MiB, upkeep: 2 * MiB });
  const [hosts, upkeep] = [press(false), press(true)];
  await world.runFor(10_000);
  assertNear(upkeep.admittedBytes, 20 * MiB);
  assertNear(hosts.admittedBytes, (20 * MiB) / 16);
});

test("a chunk that is not admitted is rejected after the maximum wait", async () => {
  const { world, press } = bench({ hosts: 0, upkeep: MiB });
  const hosts = press(false);
  await world.runFor(waitMsMax + 100);
  assert.deepEqual(hosts, { admittedBytes: 0, turnedAway: 8 });
});
