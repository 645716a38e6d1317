import { MiB } from "../../../brick/sizes.ts";
import { table } from "../../../tools/endisk/command-line/table.ts";
import { showFilm, startCluster, storeFilm, type Trial } from "./trial.ts";

/**
 * `npm run dev -- film`: streams a one-minute film three times, and kills two of five bricks in
 * each.
 */

const film = { filmBytes: 30 * MiB, bytesPerSecond: 4_000_000 / 8 };
const trials: readonly (Trial & { about: string })[] = [
  { ...film, about: "two that do not serve it", killed: "others", bufferMs: 2_000 },
  { ...film, about: "the one that serves it, and another", killed: "serving", bufferMs: 5_000 },
  {
    ...film,
    about: "two that do not serve it, in code 2+2",
    code: "2+2",
    killed: "others",
    bufferMs: 2_000,
  },
];

const rows: (string | number)[][] = [];
let isSmooth = true;
for (const trial of trials) {
  const cluster = await startCluster();
  try {
    await storeFilm(cluster, trial);
    process.stderr.write(`killing ${trial.about}, with ${trial.bufferMs / 1000} s of buffer\n`);
    const { stallsMs, longestReadMs } = await showFilm(cluster, trial);
    const stalledMs = stallsMs.reduce((sum, ms) => sum + ms, 0);
    rows.push([trial.about, `${trial.bufferMs / 1000} s`, stallsMs.length, seconds(stalledMs)]);
    rows.at(-1)!.push(seconds(longestReadMs));
    isSmooth &&= stallsMs.length === 0;
  } finally {
    await cluster.dispose();
  }
}
const heads = ["killed", "buffer", "stalls", "stalled", "longest read"];
process.stdout.write(`${table(heads, rows)}\n`);
process.exitCode = isSmooth ? 0 : 1;

function seconds(ms: number): string {
  return `${(ms / 1000).toFixed(1)} s`;
}
