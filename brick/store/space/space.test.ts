import assert from "node:assert/strict";
import { test } from "node:test";
import { GiB, MiB, TiB } from "../../sizes.ts";
import { segmentBytesFor } from "./space.ts";

test("the size of segments follows the capacity, from 2 MiB to 1 GiB", () => {
  const capacities = [256 * MiB, GiB, 100 * GiB, 2 * TiB, 3 * TiB, 10 * TiB, 100 * TiB];
  const sizesMiB = capacities.map((bytes) => segmentBytesFor(bytes) / MiB);
  assert.deepEqual(sizesMiB, [2, 8, 64, 64, 128, 512, 1024]);
});
