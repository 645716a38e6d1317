import { hash, randomUUID } from "node:crypto";
import { mkdir, readFile, rename, writeFile } from "node:fs/promises";
import { hostname } from "node:os";
import { dirname, join } from "node:path";
import type { z } from "zod";
import { parseTokenText, tokenFile, tokenFileText } from "../endisk/command-line/token-file.ts";
import { CommandError, exitCode } from "../exit-codes.ts";

/**
 * Proxmox's configuration, which all nodes share. Each storage has a token file there: its way to
 * the cluster. That file system may hang while nodes come and go, so nothing here is synchronous.
 */

const projectTokenFile = tokenFile.required({ project: true });
export type TokenFile = z.infer<typeof projectTokenFile>;

/** As `on_delete_hook` in EndiskPlugin.pm. */
export function tokenPathOf(configFolder: string, storage: string): string {
  return join(configFolder, "priv/storage", `${storage}.endisk`);
}

export function parseTokenFile(text: string, path: string): TokenFile {
  return parseTokenText(projectTokenFile, { text, path, writer: "endisk proxmox token" });
}

/** Null if there is no such file. */
export async function readTokenFile(path: string): Promise<TokenFile | null> {
  const text = await configText(path);
  return text === "" ? null : parseTokenFile(text, path);
}

export function writeTokenFile(path: string, file: TokenFile): Promise<void> {
  return writeConfig(path, tokenFileText(file));
}

/**
 * Tells this cluster of Proxmox from others. It comes from the cluster's certificate authority, so
 * that nodes which make it at the same time agree. It is kept, as that authority may be renewed.
 */
export async function proxmoxIdOf(configFolder: string): Promise<string> {
  const path = join(configFolder, "priv/endisk.id");
  const known = /^[0-9a-f]{32}$/m.exec(await configText(path))?.[0];
  if (known !== undefined) return known;
  const authorityPath = join(configFolder, "pve-root-ca.pem");
  const authority = await configText(authorityPath);
  // The folder is empty while pve-cluster restarts. An id made then would be every cluster's.
  if (authority === "") {
    const message = `${authorityPath} is missing; see \`systemctl status pve-cluster\``;
    throw new CommandError(exitCode.unavailable, message);
  }
  const id = hash("sha256", authority).slice(0, 32);
  await writeConfig(path, `${id}\n`);
  return id;
}

async function writeConfig(path: string, text: string): Promise<void> {
  const draft = `${path}.${hostname()}.${randomUUID()}`;
  await mkdir(dirname(path), { recursive: true, mode: 0o700 });
  await writeFile(draft, text, { mode: 0o600 });
  await rename(draft, path);
}

/** The type of each storage that Proxmox has, by its name. */
export async function storageTypes(configFolder: string): Promise<Map<string, string>> {
  const sections = (await configText(join(configFolder, "storage.cfg"))).matchAll(
    /^(\S+):[ \t]*(\S+)/gm,
  );
  return new Map([...sections].map(([, type, name]) => [name!, type!]));
}

/** The name of a virtual machine or container of this node, if it has one. */
export async function guestNameOf(configFolder: string, guest: string) {
  const paths = ["qemu-server", "lxc"].map((kind) => join(configFolder, kind, `${guest}.conf`));
  const text = (await Promise.all(paths.map(configText))).join("");
  return /^(?:host)?name: *([\w.-]{1,200})$/m.exec(text)?.[1];
}

async function configText(path: string): Promise<string> {
  return readFile(path, "utf8").catch((error: NodeJS.ErrnoException) => {
    if (error.code === "ENOENT") return "";
    throw error;
  });
}
