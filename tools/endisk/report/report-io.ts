import fs from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join, resolve } from "node:path";
import { CommandError, exitCode } from "../../exit-codes.ts";
import { NewFile } from "../../linux/held-name-io.ts";
import { outputOf, runProgram } from "../../linux/run-program-io.ts";
import type { ClusterOptions } from "../client/find-cluster-io.ts";
import { withoutSecrets } from "./redaction.ts";
import { type Collect, collectCluster, collectMachine } from "./sources-io.ts";

const topFolder = "endisk-report";

export interface Report {
  readonly file: string;
  readonly contents: readonly string[];
  /** What could not be collected, and why. */
  readonly missing: readonly string[];
}

/**
 * Writes a support bundle to the new file `file`, as tar with gzip and with mode 0600. A report is
 * needed most when things are broken, so a part that fails is only noted, in missing.txt.
 */
export async function writeReport(file: string, options: ClusterOptions): Promise<Report> {
  const path = resolve(file);
  if (fs.lstatSync(path, { throwIfNoEntry: false }) !== undefined) {
    throw new CommandError(exitCode.conflict, `${path} exists: choose another name`);
  }
  fs.accessSync(dirname(path), fs.constants.W_OK);
  const texts = new Map<string, string>();
  const missing: string[] = [];
  const noteMissing = (name: string, error: unknown) => {
    missing.push(withoutSecrets(`${name}: ${(error as Error).message}`));
    return false;
  };
  const collect: Collect = (name, read) =>
    read().then(
      (value) => {
        const text = typeof value === "string" ? value : JSON.stringify(value, null, 2);
        texts.set(name, withoutSecrets(text));
        return true;
      },
      (error: unknown) => noteMissing(name, error),
    );
  await collectMachine(collect, options);
  await collectCluster(collect, options).catch((error: unknown) => noteMissing("cluster", error));
  texts.set("missing.txt", missing.join("\n"));
  await pack(texts, path);
  return { file: path, contents: [...texts.keys()].sort(), missing };
}

async function pack(texts: ReadonlyMap<string, string>, path: string): Promise<void> {
  const scratch = fs.mkdtempSync(join(tmpdir(), "endisk-report-"));
  try {
    for (const [name, text] of texts) {
      const file = join(scratch, topFolder, name);
      fs.mkdirSync(dirname(file), { recursive: true });
      fs.writeFileSync(file, `${text.trimEnd()}\n`);
    }
    const archive = join(scratch, "archive");
    await outputOf(runProgram, "tar", ["-czf", archive, "-C", scratch, topFolder]);
    const packed = fs.readFileSync(archive);
    new NewFile(path).write(packed);
  } finally {
    fs.rmSync(scratch, { recursive: true });
  }
}
