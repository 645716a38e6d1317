import { type ChildProcess, spawn } from "node:child_process";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";
import { freePort } from "./free-port-io.ts";

const endisk = fileURLToPath(new URL("../bin/endisk", import.meta.url));

/** `endisk room open` as a process, with 1 GiB. Resolves once it is open. */
export async function openRoomProcess(
  name: string,
  folder: string,
): Promise<{ process: ChildProcess; invitation: string }> {
  const listen = `127.0.0.1:${await freePort()}`;
  const args = ["room", "open", name, "--size", "1GiB", "--data", folder, "--listen", listen];
  const process = spawn(endisk, args, { stdio: ["ignore", "pipe", "inherit"] });
  for await (const line of createInterface({ input: process.stdout })) {
    if (!line.startsWith(`room ${name} is open`)) continue;
    return { process, invitation: readFileSync(join(folder, "invitation.txt"), "utf8") };
  }
  throw new Error(`the room ${name} did not open`);
}
