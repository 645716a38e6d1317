import { readFileSync } from "node:fs";
import { type Installation, installedBuild } from "../../control/node/installed-build.ts";

/**
 * The package that runs this brick, or undefined if none does. The package's unit names the
 * `build.json` of the installed build in ENDISK_INSTALLED_BUILD.
 */
export function installationHere(restart: () => void): Installation | undefined {
  const path = process.env.ENDISK_INSTALLED_BUILD;
  if (!path) return undefined;
  const build = () => {
    try {
      return installedBuild.parse(JSON.parse(readFileSync(path, "utf8")));
    } catch {
      // A broken installation is nothing to restart into, and no reason to stop serving.
      return undefined;
    }
  };
  return { build, restart };
}
