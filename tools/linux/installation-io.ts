import { readFileSync } from "node:fs";
import { parseVersioned } from "../../brick/format-versions.ts";
import { type Installation, installedBuild } from "../../control/node/installed-build.ts";

/**
 * The package or supervisor that runs this brick, or undefined if none does. The package's unit
 * names the `build.json` of the installed build in ENDISK_INSTALLED_BUILD.
 */
export function installationHere(
  restart: () => void,
  isSupervised: boolean,
): Installation | undefined {
  const path = process.env.ENDISK_INSTALLED_BUILD;
  if (!path) return isSupervised ? { build: () => undefined, restart } : undefined;
  const build = () => {
    try {
      return readInstalledBuild(path);
    } catch {
      // A broken installation is nothing to restart into, and no reason to stop serving.
      return undefined;
    }
  };
  return { build, restart };
}

/** Throws if the file is missing, damaged, or of another version. */
export function readInstalledBuild(path: string) {
  return installedBuild.parse(parseVersioned("build.json", readFileSync(path), path));
}
