import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { Argument, Command } from "commander";
import { encodeSnapshot } from "../../control/state/replicated-machine.ts";
import { derivations, derive } from "./derived-values.ts";
import { archiveName, GoldenCluster } from "./golden-cluster-io.ts";
import { goldenFolder, goldenLines, linesText, unreleased } from "./golden-folders.ts";
import { fullestMachine, type HistoryStep, replay } from "./history.ts";
import { apiDescription, publicNames } from "./interfaces.ts";
import { encodedExamples, jsonExamples } from "./message-examples.ts";
import { writeNodeFiles } from "./node-files-io.ts";

/**
 * `npm run dev -- golden [PART...]` writes the golden folder of the next release, and no other.
 */

const folder = join(goldenFolder, unreleased);
const write = (name: string, content: string | Buffer) =>
  writeFileSync(join(folder, name), content);

const parts = {
  /** Entries are added by hand. This computes their outcomes and hashes. */
  history() {
    const replayed = replay(goldenLines<HistoryStep>(unreleased, "history.jsonl"));
    write("history.jsonl", linesText(replayed.map(({ step }) => step)));
    write("raft-snapshot.json", encodeSnapshot(fullestMachine(replayed)));
  },
  messages() {
    write("messages.jsonl", linesText([...encodedExamples(), ...jsonExamples()]));
  },
  async files() {
    write("files.jsonl", linesText(await writeNodeFiles()));
  },
  async values() {
    write("values.jsonl", linesText(await Promise.all(Object.keys(derivations).map(derive))));
  },
  async interfaces() {
    write("openapi.json", linesText([await apiDescription()]));
    write("names.txt", `${(await publicNames()).join("\n")}\n`);
  },
  async cluster() {
    const cluster = new GoldenCluster();
    await cluster.make(join(folder, archiveName)).finally(() => cluster.dispose());
  },
};

const names = Object.keys(parts);
const { args } = new Command("npm run dev -- golden")
  .addArgument(new Argument("[PART...]", "by default, all").choices(names))
  .parse();
mkdirSync(folder, { recursive: true });
for (const name of args.length > 0 ? args : names) await parts[name as keyof typeof parts]();
console.log(folder);
