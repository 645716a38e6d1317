import { parseArgs } from "node:util";
import { crashStates } from "./crash-states.ts";

const help = `npm run dev -- crash-states [--seed N] [--states N]

Opens every state that a power cut could leave of recorded runs of a brick's store and of Raft's
files, and of each sequence of up to three store operations, and examines each: nothing acknowledged
is lost and nothing is invented, even after a second power cut. Prints the number of states by the
operation before the cut. Exit status: 0 when every state held, 1 when one did not (it is
printed), 2 when the options are wrong.

  --seed N     chooses the runs and the states at each cut (default: a random one, printed)
  --states N   least number of states (default 50000)
`;

const { values } = parseArgs({
  options: {
    seed: { type: "string" },
    states: { type: "string", default: "50000" },
    help: { type: "boolean", short: "h" },
  },
});
if (values.help) {
  process.stdout.write(help);
  process.exit(0);
}
const seed = Number(values.seed ?? Math.floor(Math.random() * 2 ** 31));
const statesMin = Number(values.states);
if (!Number.isSafeInteger(seed) || seed < 0 || !Number.isSafeInteger(statesMin)) {
  process.stderr.write(help);
  process.exit(2);
}
process.stdout.write(`seed=${seed} states=${statesMin}\n`);
try {
  await crashStates({ seed, statesMin }, (line) => process.stdout.write(`${line}\n`));
} catch (error) {
  process.stdout.write(`${error instanceof Error ? error.stack : String(error)}\n`);
  process.exit(1);
}
