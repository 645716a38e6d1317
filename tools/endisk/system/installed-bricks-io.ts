import { existsSync, readdirSync } from "node:fs";
import { folderOfUnit } from "./brick-units.ts";

/** Where `systemctl enable` links the units that start with the machine. */
const enabledUnitsFolder = "/etc/systemd/system/multi-user.target.wants";

/** The folders of the bricks that systemd starts with this machine, in order. */
export function installedBricks(): string[] {
  const units = existsSync(enabledUnitsFolder) ? readdirSync(enabledUnitsFolder) : [];
  return units.flatMap((unit) => folderOfUnit(unit) ?? []).sort();
}
