import { existsSync, readdirSync } from "node:fs";
import { folderOfUnit, shellUnit } from "./brick-units.ts";

/** Where `systemctl enable` links the units that start with the machine. */
const enabledUnitsFolder = "/etc/systemd/system/multi-user.target.wants";

/** The folders of the bricks that systemd starts with this machine, in order. */
export function installedBricks(): string[] {
  const units = existsSync(enabledUnitsFolder) ? readdirSync(enabledUnitsFolder) : [];
  return units.flatMap((unit) => folderOfUnit(unit) ?? []).sort();
}

/** Says that an installed brick's folder is empty, and what to do. */
export function missingBrickText(folder: string): string {
  const anew = `\`systemctl disable ${shellUnit(folder)}\`, then \`endisk setup ${folder} --join HOST\``;
  return `${folder} had a brick, and now has none: mount its disk; if the disk was replaced, run ${anew} with any machine of the cluster`;
}
