import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { homedir } from "node:os";
import { join, resolve } from "node:path";

/**
 * The user's state folder. It has one file for each API address, which holds the path of that
 * brick's data folder and no secrets.
 */
function stateFolder(): string {
  const base = process.env.XDG_STATE_HOME ?? join(homedir(), ".local", "state");
  return join(base, "endisk", "api");
}

/** Records the data folder for an API address. If that fails, commands need --data too. */
export function rememberCluster(api: string, folder: string): void {
  try {
    mkdirSync(stateFolder(), { recursive: true, mode: 0o700 });
    writeFileSync(join(stateFolder(), encodeURIComponent(api)), `${resolve(folder)}\n`);
  } catch {
    return;
  }
}

export function rememberedFolder(api: string): string[] {
  try {
    return [readFileSync(join(stateFolder(), encodeURIComponent(api)), "utf8").trim()];
  } catch {
    return [];
  }
}
