import { existsSync, mkdirSync, rmSync } from "node:fs";
import { networkInterfaces } from "node:os";
import { basename, dirname, join } from "node:path";
import { writeDurably } from "../durable-files-io.ts";
import * as optional from "../optional-files-io.ts";
import type { RunProgram } from "../run-program-io.ts";

/** A Linux machine that uses volumes. A container reaches it through nsenter and /proc/1/root. */
export interface HostMachine {
  readonly run: RunProgram;
  /** Where its root file system is visible to this process: "/" on the machine itself. */
  readonly root: string;
  /** multipath's `config_dir`, if that is not the usual one. */
  readonly multipathFolder?: string;
  /** The machine as a daemon sees it, which may run in a container. */
  enterDaemon?(daemon: Daemon): HostMachine;
}

export type Daemon = "iscsid" | "multipathd";

/** Where iscsiadm and its records are. */
export function iscsiHostOf(host: HostMachine): HostMachine {
  return host.enterDaemon?.("iscsid") ?? host;
}

/** Where multipathd reads its settings and its `wwids` file. */
export function multipathHostOf(host: HostMachine): HostMachine {
  return host.enterDaemon?.("multipathd") ?? host;
}

/** The IP addresses of this process's network namespace. */
export function addressesOfThisMachine(): string[] {
  return Object.values(networkInterfaces()).flatMap((entries = []) =>
    entries.map(({ address }) => address),
  );
}

/** A file's trimmed text, or "" if it cannot be read. Files in /sys vanish at any time. */
export function textAt({ root }: HostMachine, path: string): string {
  return optional.textAt(join(root, path));
}

/** The names in a folder, or none if it cannot be read. */
export function namesAt({ root }: HostMachine, path: string): string[] {
  return optional.namesAt(join(root, path)).sort();
}

/** The size of a block device such as "sda", or 0 if it is gone. /sys counts 512-byte units. */
export function sizeBytesOf(host: HostMachine, blockDevice: string): number {
  return 512 * Number(textAt(host, `/sys/block/${blockDevice}/size`));
}

/**
 * Replaces a file atomically and durably, and makes its folder if necessary. `draftFolder` is for
 * folders in which another program would read the draft as well.
 */
export function replaceFile(
  { root }: Pick<HostMachine, "root">,
  path: string,
  text: string,
  { mode = 0o644, draftFolder = dirname(path) } = {},
): void {
  mkdirSync(join(root, dirname(path)), { recursive: true });
  const draftPath = join(root, draftFolder, draftNameOf(path));
  writeDurably(join(root, path), text, { mode, draftPath });
}

/** Removes what a `replaceFile` that was killed has left of the file at `path`. */
export function removeDraft({ root }: Pick<HostMachine, "root">, path: string): void {
  const draft = join(root, dirname(path), draftNameOf(path));
  if (existsSync(draft)) rmSync(draft);
}

function draftNameOf(path: string): string {
  return `.${basename(path)}.new`;
}
