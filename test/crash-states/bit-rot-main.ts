import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { inspect, parseArgs } from "node:util";
import { bitRot } from "./bit-rot.ts";
import { indexRot } from "./index-rot.ts";
import { raftRot } from "./raft-rot.ts";
import { rescueRot } from "./rescue-rot.ts";

const help = `npm run dev -- bit-rot [--seed N] [--damages N] [--index N] [--raft N] [--rescue N]

Damages log pages of one brick of a simulated cluster at a time, while it runs or between two boots,
and checks that no wrong data is served and every copy is restored. Then damages real RocksDB files
and superblocks: the store must have all acknowledged data, report the loss or refuse to start. The
same for Raft's log, tail, vote and snapshot. At last \`endisk rescue\` must read damaged folders
without wrong data, and lose no more than what was hit. Exit status: 0 when every check held, 1 when
one did not, 2 when the options are wrong.

  --seed N      chooses the pages and damages (default: a random one, printed)
  --damages N   least number of damages to the log (default 10000)
  --index N     least number to the index and superblocks (default 1000)
  --raft N      least number to Raft's files (default 10000)
  --rescue N    least number to folders that are rescued (default 200)
`;

const { values } = parseArgs({
  options: {
    seed: { type: "string" },
    damages: { type: "string", default: "10000" },
    index: { type: "string", default: "1000" },
    raft: { type: "string", default: "10000" },
    rescue: { type: "string", default: "200" },
    help: { type: "boolean", short: "h" },
  },
});
if (values.help) {
  process.stdout.write(help);
  process.exit(0);
}
const seed = Number(values.seed ?? Math.floor(Math.random() * 2 ** 31));
const damages = Number(values.damages);
const index = Number(values.index);
const raft = Number(values.raft);
const rescue = Number(values.rescue);
const counts = [seed, damages, index, raft, rescue];
if (!counts.every((count) => Number.isSafeInteger(count) && count >= 0)) {
  process.stderr.write(help);
  process.exit(2);
}
process.stdout.write(
  `seed=${seed} damages=${damages} index=${index} raft=${raft} rescue=${rescue}\n`,
);
const folder = mkdtempSync(path.join(tmpdir(), "endisk-rot-"));
process.once("exit", () => rmSync(folder, { recursive: true, force: true }));
try {
  process.stdout.write(`raft: ${JSON.stringify(await raftRot(seed, raft))}\n`);
  process.stdout.write(`${JSON.stringify(await bitRot(seed, damages))}\n`);
  const ofIndex = await indexRot({ seed, damagesMin: index, folder });
  process.stdout.write(`index: ${JSON.stringify(ofIndex)}\n`);
  const ofRescue = await rescueRot({ seed, damagesMin: rescue, folder });
  process.stdout.write(`rescue: ${JSON.stringify(ofRescue)}\n`);
} catch (error) {
  process.stdout.write(`${inspect(error)}\n`);
  process.exit(1);
}
