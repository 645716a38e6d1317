import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../host/prng.ts";
import { KiB } from "../../sizes.ts";
import { epochsKept, Stamps, slotBytes } from "./stamps.ts";

const segmentBytes = 64 * KiB;

test("GC marks match a simple model as GC epochs advance and segments are recycled", () => {
  const prng = new Prng(4);
  const stamps = new Stamps(segmentBytes);
  const model = new Map<string, number>();
  const uses = new Map<number, number>();
  const slots = segmentBytes / slotBytes;
  const anyLocation = () => {
    const segment = prng.between(1, 3);
    const offsetBytes = prng.between(0, slots - 1) * slotBytes + prng.between(0, slotBytes - 1);
    return { segment, epoch: uses.get(segment) ?? 1, offsetBytes };
  };
  const nameOf = ({ segment, epoch, offsetBytes }: ReturnType<typeof anyLocation>) =>
    `${segment}/${epoch}/${Math.floor(offsetBytes / slotBytes)}`;
  const expected = (name: string) => {
    const epoch = model.get(name);
    return epoch !== undefined && epoch > stamps.newestEpoch - epochsKept ? epoch : null;
  };
  let found = 0;
  for (let step = 0; step < 200_000; step += 1) {
    const dice = prng.unit();
    const location = anyLocation();
    if (dice < 0.5) {
      stamps.stamp(location);
      model.set(nameOf(location), stamps.newestEpoch);
    } else if (dice < 0.6) {
      const target = anyLocation();
      const epoch = expected(nameOf(location));
      stamps.copy(location, target);
      if (epoch !== null) model.set(nameOf(target), Math.max(epoch, expected(nameOf(target)) ?? 0));
    } else if (dice < 0.605) stamps.advanceTo(stamps.newestEpoch + prng.between(-2, 4));
    else if (dice < 0.606) {
      stamps.forget(location.segment);
      uses.set(location.segment, location.epoch + 1);
    } else {
      if (expected(nameOf(location)) !== null) found += 1;
      assert.equal(stamps.epochOf(location), expected(nameOf(location)));
    }
  }
  assert.ok(found > 5000, `only ${found} stamps were found again`);
});

test("a query finds whether any chunk in a log range has a GC mark since a given epoch", () => {
  const stamps = new Stamps(64 * 1024 * KiB);
  const at = (offsetBytes: number) => ({ segment: 1, epoch: 1, offsetBytes });
  stamps.advanceTo(7);
  stamps.stamp(at(8 * KiB));
  stamps.advanceTo(8);
  stamps.stamp(at(8 * KiB + slotBytes));
  stamps.stamp(at(64 * KiB));
  stamps.advanceTo(9);
  const has = (epoch: number, from: number, lengthBytes: number) =>
    stamps.hasProtectedSince(epoch, at(from), lengthBytes);
  assert.equal(has(7, 0, 8 * KiB), false);
  assert.equal(has(7, 0, 8 * KiB + 1), true);
  assert.equal(has(8, 4 * KiB, 4 * KiB), false);
  assert.equal(has(8, 8 * KiB, 4 * KiB), true);
  assert.equal(has(9, 8 * KiB, 4 * KiB), false);
  assert.equal(has(8, 12 * KiB, 52 * KiB), false);
  assert.equal(has(8, 64 * KiB, 4 * KiB), true);
  assert.equal(stamps.hasProtectedSince(7, { ...at(0), epoch: 2 }, 64 * KiB), false);
  stamps.advanceTo(10);
  assert.equal(has(8, 8 * KiB, 4 * KiB), true);
  stamps.advanceTo(11);
  assert.equal(has(0, 0, 1024 * KiB), false);
});

test("the GC marks of a segment take 1/2048 of its size in memory", () => {
  const stamps = new Stamps(64 * 1024 * KiB);
  stamps.stamp({ segment: 1, epoch: 1, offsetBytes: 0 });
  assert.equal(stamps.memoryBytes, (64 * 1024 * KiB) / 2048);
});

test("small chunks that share one GC mark slot all get the newest mark among them", () => {
  const stamps = new Stamps(64 * 1024 * KiB, 4 * KiB);
  const at = (offsetBytes: number) => ({ segment: 1, epoch: 1, offsetBytes });
  stamps.advanceTo(5);
  stamps.stamp(at(4 * KiB));
  stamps.advanceTo(6);
  stamps.stamp(at(6 * KiB));
  assert.equal(stamps.epochOf(at(4 * KiB)), 6);
  assert.equal(stamps.epochOf(at(2 * KiB)), null);
  assert.equal(stamps.epochOf(at(8 * KiB)), null);
  stamps.stamp(at(64 * 1024 * KiB - 512));
  assert.equal(stamps.memoryBytes, 4096);
});

test("copying an old chunk into a new chunk's GC mark slot keeps the newer mark", () => {
  const stamps = new Stamps(64 * 1024 * KiB, 4 * KiB);
  const at = (segment: number, offsetBytes: number) => ({ segment, epoch: 1, offsetBytes });
  stamps.advanceTo(5);
  stamps.stamp(at(1, 0));
  stamps.advanceTo(7);
  stamps.stamp(at(2, 0));
  stamps.copy(at(1, 0), at(2, KiB));
  assert.equal(stamps.epochOf(at(2, 0)), 7);
});
