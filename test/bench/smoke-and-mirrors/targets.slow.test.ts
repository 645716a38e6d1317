import assert from "node:assert/strict";
import { test } from "node:test";
import { paperCode, runOneTester } from "./experiments.ts";
import { Disasters, losses } from "./figures.ts";
import { judgeDisasters, judgeGain, judgeGoodput, judgeLatency, type Verdict } from "./targets.ts";

/** The link's targets with a few seeds. The bench runs all 200. */

const disasters = new Disasters(5);
const assertMet = ({ target, found, isMet }: Verdict) => assert.ok(isMet, `${target}: ${found}`);

test("network-sync loses no answered write when the site dies on a lossy line", () => {
  for (const loss of losses) assertMet(judgeDisasters(loss, disasters.of(loss, paperCode)));
  assert.ok(disasters.of(0.01, paperCode).every(({ groupLossesMax }) => groupLossesMax > 0));
});

test("the same disaster loses the queue of local-sync+fec, and more of local-sync", () => {
  const queueMax = Math.max(...disasters.of(0.01, paperCode).map(({ lostQueued }) => lostQueued));
  assert.ok(queueMax > 0);
  for (const tcp of ["Reno", "CUBIC", "BBR"] as const) {
    assert.ok(disasters.of(0.01, null, tcp).every(({ lostQueued }) => lostQueued > queueMax));
  }
});

test("network-sync does lose writes with one repair packet and 2 % loss", () => {
  const runs = disasters.of(0.02, [8, 1]);
  assert.ok(runs.some(({ lostSent }) => lostSent > 0));
  assert.ok(runs.every(({ lostSent, groupLossesMax }) => lostSent === 0 || groupLossesMax > 1));
});

test("large writes get 70 % of the line at any distance", () => assertMet(judgeGoodput(1)));

test("FEC carries ten times as much as Reno and CUBIC at 0.1 % loss", () => {
  assertMet(judgeGain(1));
});

test("at 1 % loss, 99 % of the writes arrive within 10 ms of the line's delay", () => {
  for (const seed of [1, 2, 3]) assertMet(judgeLatency(seed));
});

test("one tester writes ten times as often with network-sync as with remote-sync", () => {
  const link = { oneWayMs: 25, loss: 0.001, seed: 1 };
  const remote = runOneTester({ ...link, mode: "remote-sync+fec" });
  assert.ok(remote > 0 && runOneTester({ ...link, mode: "network-sync" }) >= 10 * remote);
});
