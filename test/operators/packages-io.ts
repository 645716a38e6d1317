import { join } from "node:path";
import { outputOf, runProgram } from "../../tools/linux/run-program-io.ts";
import type { Architecture } from "../../tools/packaging/program-tree.ts";
import { root } from "../tiers/tiers.ts";
import { releasedFile } from "./released-files.ts";

const buildMsMax = 300_000;

/** Builds the Debian packages of this checkout into `folder`, and returns the path of `endisk`. */
export async function buildPackage(folder: string, arch: Architecture = "amd64"): Promise<string> {
  const released = releasedFile("deb", arch);
  if (released !== undefined) return released;
  const args = [
    join(root, "tools/packaging/main.ts"),
    "--deb-only",
    "--out",
    folder,
    "--arch",
    arch,
  ];
  return (await outputOf(runProgram, process.execPath, args, { timeoutMs: buildMsMax })).split(
    "\n",
  )[0]!;
}

/** The packages of Debian 13 that Node.js needs, and those that its RocksDB needs. */
export const debianLibraries = [
  ...["base-files", "libatomic1", "libc6", "libgcc-s1", "libstdc++6"],
  ...["libbz2-1.0", "libgflags2.2", "liblz4-1", "libsnappy1v5", "libxxhash0", "libzstd1", "zlib1g"],
];
