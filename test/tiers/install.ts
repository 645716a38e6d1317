import { execFileSync } from "node:child_process";
import { existsSync } from "node:fs";
import { condaFolder, missingCondaPackages, missingPackages, tiersNamed } from "./tiers.ts";

/** `npm run test:install [-- TIER...]` installs any missing programs that the tests need. */

function aptGet(...args: string[]): void {
  const sudo = process.getuid?.() === 0 ? [] : ["sudo"];
  const apt = ["apt-get", "-o", "DPkg::Lock::Timeout=120", "-qq", ...args];
  const [program, ...rest] = [...sudo, "env", "DEBIAN_FRONTEND=noninteractive", ...apt];
  execFileSync(program!, rest, { stdio: "inherit" });
}

try {
  const names = process.argv.slice(2);
  const unknown = names.find((name) => tiersNamed(name).length === 0);
  if (unknown !== undefined) throw new Error(`there is no tier "${unknown}"`);
  const chosen = (names.length === 0 ? ["all"] : names).flatMap(tiersNamed);
  const packages = [...new Set(chosen.flatMap(missingPackages))];
  if (packages.length > 0) {
    console.log(`installing with apt-get: ${packages.join(" ")}`);
    aptGet("update");
    aptGet("install", "-y", "--no-install-recommends", ...packages);
  }
  const condaPackages = [...new Set(chosen.flatMap(missingCondaPackages))];
  if (condaPackages.length > 0) {
    console.log(`installing with micromamba: ${condaPackages.join(" ")}`);
    const verb = existsSync(condaFolder) ? "install" : "create";
    const args = [verb, "-y", "-q", "-p", condaFolder, "-c", "conda-forge", ...condaPackages];
    execFileSync("micromamba", args, { stdio: "inherit" });
  }
} catch (error) {
  console.error(`test:install: ${(error as Error).message}`);
  process.exitCode = 1;
}
