import { execFileSync } from "node:child_process";
import { mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { Command, Option } from "commander";
import { releaseVersion } from "../../brick/build-version.ts";
import { writeDebianPackage } from "./debian-package.ts";
import {
  type Architecture,
  addRuntime,
  architectures,
  root,
  writeProgram,
} from "./program-tree.ts";

/** `npm run package`: builds the packages from this checkout, and prints their paths. */

const options = new Command("npm run package --")
  .addOption(
    new Option("--arch <NAME>", "processor architecture")
      .choices(Object.keys(architectures))
      .default(process.arch === "arm64" ? "arm64" : "amd64"),
  )
  .option("--out <DIR>", "folder for the packages", join(root, "dist"))
  .parse()
  .opts<{ arch: Architecture; out: string }>();

const head = execFileSync("git", ["log", "-1", "--format=%H %ct"], { cwd: root, encoding: "utf8" });
const [commit, commitSeconds] = head.trim().split(" ") as [string, string];
const commitTime = new Date(Number(commitSeconds) * 1000).toISOString().replaceAll(/\D/g, "");
/** The commit's time comes before its hash, so that apt sees a later commit as an upgrade. */
const version = `${releaseVersion}+${commitTime.slice(0, 14)}.${commit.slice(0, 7)}`;

const architecture = options.arch;
const scratch = mkdtempSync(join(tmpdir(), "endisk-package-"));
try {
  mkdirSync(options.out, { recursive: true });
  const program = join(scratch, "endisk");
  writeProgram(program, commit);
  addRuntime(program, architecture, join(scratch, "libraries"));
  const file = resolve(options.out, `endisk_${version}_${architecture}.deb`);
  writeDebianPackage(file, { program, stage: join(scratch, "debian"), version, architecture });
  console.log(file);
} finally {
  rmSync(scratch, { recursive: true, force: true });
}
