import { join } from "node:path";
import { outputOf, runProgram } from "../../tools/linux/run-program-io.ts";
import { root } from "../tiers/tiers.ts";

const buildMsMax = 300_000;

/** Builds the Debian package of this checkout into `folder`, and returns its path. */
export async function buildPackage(folder: string, arch = "amd64"): Promise<string> {
  const args = [
    join(root, "tools/packaging/main.ts"),
    "--deb-only",
    "--out",
    folder,
    "--arch",
    arch,
  ];
  return (await outputOf(runProgram, process.execPath, args, { timeoutMs: buildMsMax })).trim();
}
