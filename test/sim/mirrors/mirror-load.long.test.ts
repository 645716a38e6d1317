import assert from "node:assert/strict";
import { test } from "node:test";
import { MiB, sectorBytes } from "../../../brick/sizes.ts";
import { CrashHistory } from "./testing/crash-history.ts";
import { MirrorLoad, valuesOf } from "./testing/mirror-load.ts";
import { TwoSites } from "./testing/two-sites.ts";

test("without a mirror, the history allows what a power cut leaves, and no older state", async () => {
  const sites = await TwoSites.begin();
  const { bern: site, clock, prng } = sites;
  const areas = [
    { volume: "data", firstSector: (64 * MiB) / sectorBytes - 256, sectorCount: 512 },
    { volume: "log", firstSector: 0, sectorCount: 256 },
  ];
  for (const { volume } of areas) await site.createVolume(volume);
  const history = new CrashHistory(clock, new Array(768).fill(0));
  let value = 0;
  const load = new MirrorLoad({ site, areas, history, prng, newValue: () => (value += 1) });
  await sites.run(2000);
  site.crash();
  await site.restart();
  await sites.run(2000);
  const cutMs = history.nowMs();
  void load.stop();
  site.crash();
  await site.restart();
  const image: number[] = [];
  for (const { volume, firstSector, sectorCount } of areas) {
    const bytes = await site.read(volume, firstSector * sectorBytes, sectorCount * sectorBytes);
    image.push(...valuesOf(bytes));
  }
  assert.equal(history.check(image, cutMs), null);
  assert.notEqual(history.check(image.fill(0, 512)), null, "one volume without the other");
  assert.notEqual(history.check(image.fill(0), cutMs), null, "the state at the start");
  assert.deepEqual(load.violations, []);
  const { read, write, atomic, unmap, copy, compare, cancelled } = load.counts;
  assert.ok(read && write && atomic && unmap && copy && compare && cancelled);
});
