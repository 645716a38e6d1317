import { type Disaster, paperCode, percentile, runGoodput, runLatency } from "./experiments.ts";
import { lineBytesPerSecond } from "./line.ts";

/** What the link must achieve in the simulation. The bench prints these, and tests assert them. */

export interface Verdict {
  readonly target: string;
  readonly found: string;
  readonly isMet: boolean;
}

/** By loss: in how many of 200 disasters `network-sync` may lose a write. */
export const failedRunsMax = new Map([
  [0, 0],
  [0.001, 0],
  [0.005, 1],
  [0.01, 3],
]);

export const lossText = (loss: number) => `${100 * loss} %`;

export function judgeDisasters(loss: number, runs: readonly Disaster[]): Verdict {
  const failed = runs.filter(({ lostSent }) => lostSent > 0);
  const unexplained = failed.filter(({ groupLossesMax }) => groupLossesMax <= paperCode[1]);
  const allowed = Math.ceil((failedRunsMax.get(loss)! * runs.length) / 200);
  return {
    target: `${lossText(loss)} loss: network-sync loses writes in at most ${allowed} of ${runs.length} disasters`,
    found: `${failed.length}; ${unexplained.length} without a group that lost more than c`,
    isMet: failed.length <= allowed && unexplained.length === 0,
  };
}

export function judgeGoodput(seed: number): Verdict {
  const [near, far] = [25, 100].map(
    (oneWayMs) =>
      runGoodput({ mode: "network-sync", oneWayMs, loss: 0, seed }) / lineBytesPerSecond,
  ) as [number, number];
  return {
    target: "goodput is at least 0.70 of the line, and within 10 % from 25 to 100 ms",
    found: `${near.toFixed(4)} and ${far.toFixed(4)}`,
    isMet: near >= 0.7 && Math.abs(far / near - 1) <= 0.1,
  };
}

export function judgeGain(seed: number): Verdict {
  const link = { oneWayMs: 50, loss: 0.001, seed };
  const withFec = runGoodput({ ...link, mode: "network-sync" });
  const [reno, cubic, bbr] = (["Reno", "CUBIC", "BBR"] as const).map(
    (tcp) => withFec / runGoodput({ ...link, mode: "local-sync", tcp }),
  ) as [number, number, number];
  return {
    target: "0.1 % loss, 50 ms: goodput is at least 10 times that of Reno and CUBIC",
    found: `${reno.toFixed(1)} and ${cubic.toFixed(1)} times; ${bbr.toFixed(2)} times that of BBR`,
    isMet: reno >= 10 && cubic >= 10,
  };
}

export function judgeLatency(seed: number): Verdict {
  const p99Ms = percentile(runLatency({ seed, code: paperCode }, 0.01), 0.99);
  return {
    target: "1 % loss, 50 ms: p99 of delivery is at most 60 ms",
    found: `${p99Ms.toFixed(1)} ms`,
    isMet: p99Ms <= 60,
  };
}
