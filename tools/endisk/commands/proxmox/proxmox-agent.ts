import { resolve } from "node:path";
import type { Command } from "commander";
import { printable } from "../../../../brick/printable.ts";
import { configFolderDefault, stateFolderDefault } from "../../../proxmox/names.ts";
import { sayLine } from "../../command-line/output-io.ts";
import { requireOwnFolder } from "../../data-folder/folder-owner-io.ts";
import { saveCompiledCode } from "../../runtime/compiled-code-io.js";

/** Adds and returns `endisk proxmox` with only its agent, which then loads no other command. */
export function addProxmoxAgent(endisk: Command): Command {
  const proxmox = endisk.command("proxmox");
  withConfigFolder(proxmox.command("agent"))
    .description("Serve the storage plugin of this node; systemd runs it as endisk-proxmox")
    .option("--socket <FILE>", "socket to listen on", "/run/endisk-proxmox/agent.sock")
    .option("--state <DIR>", "folder for the records of the active disks", stateFolderDefault)
    .action(
      async ({ socket, state, configDir }: Record<"socket" | "state" | "configDir", string>) => {
        requireOwnFolder(state);
        const { runAgent } = await import("../../../proxmox/agent-io.ts");
        saveCompiledCode();
        const log = (line: string) => sayLine(printable(line), process.stderr);
        await runAgent({
          socketPath: socket,
          stateFolder: resolve(state),
          configFolder: configDir,
          log,
        });
      },
    );
  return proxmox;
}

export function withConfigFolder(command: Command): Command {
  return command
    .option("--config-dir <DIR>", "Proxmox's shared configuration", configFolderDefault)
    .hook("preAction", () => {
      const { configDir } = command.opts<{ configDir: string }>();
      // Proxmox's own folder is root's, and may hang while nodes come and go.
      if (configDir !== configFolderDefault) requireOwnFolder(configDir);
    });
}
