import type { Command } from "commander";
import { commandsUnder, fullName } from "../command-line/help.ts";

/** The commands that act on the machine where they run, and why. All others work with a token. */
export const localCommands: Readonly<Record<string, string>> = {
  up: "it runs bricks",
  setup: "it installs bricks",
  init: "it writes a brick's folder",
  brick: "it runs a brick",
  rescue: "it reads the folders of stopped bricks",
  doctor: "it examines the machine and its bricks",
  "disk-health": "it reads the disks of the machine's bricks",
  detach: "it logs the machine out of a volume",
  "backup-server open": "it serves a folder",
  "csi controller": "Kubernetes calls it at a socket",
  "csi node": "it attaches volumes to its node",
  "proxmox agent": "it attaches volumes to its node",
};

export function explainLocalCommands(endisk: Command): void {
  for (const command of commandsUnder(endisk)) {
    const name = fullName(command).replace("endisk ", "");
    if (!Object.hasOwn(localCommands, name)) continue;
    const text = `\n\`endisk ${name}\` works only on the machine where you run it, not by a token file:`;
    command.addHelpText("after", `${text}\n${localCommands[name]}.`);
  }
}
