import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import {
  decodeRecoveryPoints,
  encodeRecoveryPoints,
  type RecoveryPoint,
} from "./recovery-points.ts";

const wallS = 1_798_113_600;

test("recovery points survive encoding and decoding, even if the wall clock jumps", async () => {
  const step = fc.record({
    generations: fc.nat(2 ** 20),
    passedS: fc.nat(10 ** 7),
    wallS: fc.integer({ min: 0, max: 2 ** 40 }),
  });
  const property = fc.property(fc.array(step), (steps) => {
    let [generation, clusterS] = [0, 0];
    const recoveryPoints = steps.map((next): RecoveryPoint => {
      generation += next.generations;
      clusterS += next.passedS;
      return { generation, clusterS, wallS: next.wallS };
    });
    assert.deepEqual(decodeRecoveryPoints(encodeRecoveryPoints(recoveryPoints)), recoveryPoints);
  });
  await fc.assert(property);
});

test("an encoded recovery point takes only three or four characters", () => {
  const every = (periodS: number) =>
    Array.from({ length: 360 }, (_, at) => {
      return { generation: 10 + at, clusterS: 1000 + periodS * at, wallS: wallS + periodS * at };
    });
  const lengthOf = (periodS: number) => encodeRecoveryPoints(every(periodS)).length / 360;
  assert.ok(lengthOf(10) < 3.1);
  assert.ok(lengthOf(600) < 4.1);
});
