import { type ChildProcess, spawn } from "node:child_process";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { endiskPath } from "./endisk-io.ts";
import { freePort } from "./free-port-io.ts";

/** Starts `endisk backup-server open` with 1 GiB of space. Resolves once it is listening. */
export async function openBackupServerProcess(
  name: string,
  folder: string,
  port?: number,
): Promise<{ process: ChildProcess; accessToken: string }> {
  const listen = `127.0.0.1:${port ?? (await freePort())}`;
  const args = [
    "backup-server",
    "open",
    name,
    "--size",
    "1GiB",
    "--data",
    folder,
    "--listen",
    listen,
  ];
  const process = spawn(endiskPath, args, { stdio: ["ignore", "pipe", "inherit"] });
  for await (const line of createInterface({ input: process.stdout })) {
    if (!line.startsWith(`backup server ${name} is open`)) continue;
    return { process, accessToken: readFileSync(join(folder, "access-token.txt"), "utf8") };
  }
  throw new Error(`the backup server ${name} did not open`);
}
