import { Command } from "commander";
import { Prng } from "../../../brick/platform/prng.ts";
import {
  parseOption,
  UsageError,
  wholeNumberSchema,
} from "../../../tools/endisk/command-line/options.ts";
import { table } from "../../../tools/endisk/command-line/table.ts";
import { exitCode } from "../../../tools/exit-codes.ts";
import { endChunks, fixedChunks, past, probedChunks, type StoreFile, storeAll } from "./stores.ts";
import {
  type Code,
  codes,
  drawNodes,
  missingInSmallChunks,
  narrowedTo,
  placeStripes,
  remadeMb,
  type Unavailable,
  unavailable,
} from "./stripes.ts";
import { makeTrace, paperTrace, type Trace } from "./trace.ts";

/**
 * `npm run dev -- peerstripe`: reproduces the PeerStripe paper's tables, and adds END's placement.
 */

/** The paper's shares of nodes that are down at the same time, and that are lost one by one. */
const awayShare = 50 / 500;
const lostShare = 100 / 500;
/** Number of random sets of down nodes. The table shows the mean. */
const awayDraws = 10;

const percent = (share: number) => `${(100 * share).toFixed(1)} %`;
const say = (text: string) => process.stdout.write(`${text}\n`);

function storeRows(trace: Trace, seed: number): string[][] {
  const row = (name: string, store: StoreFile, paper: readonly [string, string]) => {
    const { failedShare, failedBytesShare, chunks } = storeAll(trace, store);
    return [name, percent(failedShare), paper[0], percent(failedBytesShare), paper[1], `${chunks}`];
  };
  return [
    row("PAST, whole files", past(trace, seed), ["14.8 %", "24.7 %"]),
    row("PeerStripe.0, chunks of 4 MB", fixedChunks(trace, seed), ["12.4 %", "19.8 %"]),
    row("PeerStripe, chunks by free space", probedChunks(trace, seed), ["4.1 %", "12.2 %"]),
    row("END's placement", endChunks(trace, seed), ["", ""]),
  ];
}

function codeRows(trace: Trace, seed: number): string[][] {
  const prng = new Prng(seed);
  const groups = Array.from(
    { length: awayDraws },
    () => new Set(drawNodes(trace, awayShare, prng)),
  );
  const lost = drawNodes(trace, lostShare, prng);
  const widest = placeStripes(trace, seed);
  const simulate = (code: Code) => {
    const stripes = narrowedTo(code, widest);
    const draws = groups.map((away) => unavailable(stripes, away));
    const mean = (share: keyof Unavailable) =>
      draws.reduce((sum, draw) => sum + draw[share], 0) / draws.length;
    return { stripes, files: mean("filesShare"), chunks: mean("chunksShare") };
  };
  const uncoded = simulate(codes.none);
  const row = (code: Code, paper: string, paperMade: string) => {
    const isUncoded = code === codes.none;
    const { stripes, files, chunks } = isUncoded ? uncoded : simulate(code);
    return [
      code.name,
      percent(files),
      isUncoded ? "" : percent(1 - files / uncoded.files),
      paper,
      percent(chunks),
      percent(missingInSmallChunks(trace, chunks)),
      isUncoded ? "" : `${(remadeMb(trace, stripes, lost) / 1000).toFixed(1)} GB`,
      paperMade,
    ];
  };
  return [
    row(codes.none, "", ""),
    row(codes.copies, "", ""),
    row(codes.xor, "58.9 %", "3.4 GB"),
    row(codes.double, "95.5 %", ""),
  ];
}

function describe({ files, nodes }: Trace): string {
  const [fileGb, nodeGb] = [files, nodes].map((sizes) =>
    Math.round(sizes.reduce((sum, mb) => sum + mb, 0) / 1000),
  );
  const { fileMean, fileDeviation } = paperTrace;
  return `${files.length} files with ${fileGb} GB, on ${nodes.length} nodes with ${nodeGb} GB.
From the paper: all totals, the mean size of ${fileMean} MB and its deviation of ${fileDeviation} MB.
Guesses: a log-normal distribution of sizes; large files mostly first; what a node refuses.
"Paper" columns are the paper's own results. All others are simulated here.`;
}

const peerstripe = new Command("peerstripe")
  .description("Store the files of the PeerStripe paper on its nodes, by its rules and by END's")
  .option("--seed <N>", "of everything that is left to chance", "1")
  .option("--nodes <N>", "fewer nodes, with fewer files in proportion", `${paperTrace.nodes}`)
  .action((given: { seed: string; nodes: string }) => {
    const seed = parseOption("--seed", given.seed, wholeNumberSchema(0, 2 ** 20));
    const nodes = parseOption("--nodes", given.nodes, wholeNumberSchema(20, paperTrace.nodes));
    const trace = makeTrace(seed, nodes / paperTrace.nodes);
    say(`${describe(trace)}\n\nFiles that could not be stored, one copy each\n`);
    say(table(["", "files", "paper", "bytes", "paper", "chunks"], storeRows(trace, seed)));
    say("\nA tenth of the nodes is away at once; a fifth is lost, one after the other\n");
    const heads = ["", "files away", "fewer", "paper", "chunks away", "files, 64 KiB chunks"];
    say(table([...heads, "made anew for a loss", "paper"], codeRows(trace, seed)));
  });

try {
  peerstripe.parse();
} catch (error) {
  if (!(error instanceof UsageError)) throw error;
  process.stderr.write(`${error.message}\n`);
  process.exitCode = exitCode.usage;
}
