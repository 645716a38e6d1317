import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { stateFolder } from "../runtime/state-folder-io.ts";

/** It has one file for each API address, which holds the path of that brick's data folder. */
function apiFolder(): string {
  return join(stateFolder(), "api");
}

/** Records the data folder for an API address. If that fails, commands need --data too. */
export function rememberCluster(api: string, folder: string): void {
  try {
    mkdirSync(apiFolder(), { recursive: true, mode: 0o700 });
    writeFileSync(join(apiFolder(), encodeURIComponent(api)), `${resolve(folder)}\n`);
  } catch {
    return;
  }
}

export function rememberedFolder(api: string): string[] {
  try {
    return [readFileSync(join(apiFolder(), encodeURIComponent(api)), "utf8").trim()];
  } catch {
    return [];
  }
}
