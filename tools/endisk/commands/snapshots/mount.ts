import { existsSync, realpathSync } from "node:fs";
import { basename, dirname, join, resolve } from "node:path";
import { type Command, Option } from "commander";
import { sizeText } from "../../../../brick/metrics/size-text.ts";
import { repositoryName } from "../../../../control/state/backups/backup-schema.ts";
import { backupDigits, volumeName } from "../../../../control/state/values.ts";
import { exitCode } from "../../../exit-codes.ts";
import { exactTimeText } from "../../command-line/health-text.ts";
import { withExamples } from "../../command-line/help.ts";
import { parseOption, parseOptional, UsageError } from "../../command-line/options.ts";
import { ignoresHangup, sayNote } from "../../command-line/output-io.ts";
import { table } from "../../command-line/table.ts";
import { requireOwnFolder } from "../../data-folder/folder-owner-io.ts";
import type { Mount, MountDeps } from "../../mount/mount-io.ts";
import type { Part } from "../../mount/open-disk-io.ts";
import { type AdminOptions, ask, print, withClusterOptions } from "../admin.ts";
import { agoByCluster, type PastOptions, pastIn, withPastOptions } from "./point-in-time.ts";

type MountOptions = AdminOptions & PastOptions & { backup?: string; from?: string; raw?: true };

const help = `
It takes the newest snapshot, recovery point or backup, and runs until Ctrl-C or \`endisk unmount\`.
It needs root. The volume may have been deleted.`;

export function addMount(endisk: Command): void {
  const mount = withPastOptions(endisk.command("mount <VOLUME> <DIR>"))
    .option("--backup <BACKUP>", "as in this backup")
    .option("--from <REPOSITORY>", "only a backup in this repository")
    .option("--raw", "show only disk.img, and keep its file systems from this machine's kernel")
    .addHelpText("after", help);
  withExamples(withClusterOptions(mount).action(mountVolume), [
    'endisk mount db --at "yesterday 14:00" /mnt/old',
    "shows the files as they were then",
  ]);
}

export function addUnmount(endisk: Command): void {
  withClusterOptions(endisk.command("unmount <DIR>"))
    // A guard must not end a later mount in the same folder.
    .addOption(new Option("--id <ID>").hideHelp())
    .action(unmount);
}

async function mountVolume(given: string, dir: string, options: MountOptions): Promise<void> {
  const volume = parseOption("VOLUME", given, volumeName);
  const path = folderNamed(dir);
  requireOwnFolder(dir);
  const fields = {
    volume,
    ...pastIn(options),
    backup: parseOptional("--backup", options.backup, backupDigits) ?? undefined,
    repository: parseOptional("--from", options.from, repositoryName) ?? undefined,
    ...(await agoByCluster(options)),
  };
  const { runMount } = await import("../../mount/mount-io.ts");
  const stop = new AbortController();
  const interrupt = () => {
    if (stop.signal.aborted) process.exit(exitCode.failed);
    sayNote("ending the mount; a second Ctrl-C leaves the cleaning up to the background");
    stop.abort();
  };
  const hangUp = () => ignoresHangup() || stop.abort();
  const handlers = Object.entries({ SIGINT: interrupt, SIGTERM: interrupt, SIGHUP: hangUp });
  for (const [signal, handler] of handlers) process.on(signal, handler);
  const cluster = (["data", "api"] as const).flatMap((name) =>
    options[name] === undefined ? [] : `--${name}=${options[name]}`,
  );
  const program = [process.execPath, ...process.execArgv, process.argv[1]!];
  const deps: MountDeps = {
    ...clusterDeps(options),
    signal: stop.signal,
    unmountCommand: (folder, id) => [...program, "unmount", folder, "--id", id, ...cluster],
    onReady: (mount, parts) => {
      print(options, { ...mount, folder: path, parts }, () => mountText(volume, mount, parts));
      sayNote(`Ctrl-C ends the mount, and so does \`endisk unmount ${path}\``);
    },
  };
  await runMount(deps, fields, { folder: path, isRaw: options.raw === true }).finally(() => {
    for (const [signal, handler] of handlers) process.off(signal, handler);
  });
}

async function unmount(dir: string, options: AdminOptions & { id?: string }): Promise<void> {
  const folder = folderNamed(dir);
  const { unmountFolder } = await import("../../mount/mount-io.ts");
  await unmountFolder(clusterDeps(options), folder, options.id);
  print(options, { folder }, () => `${folder} is unmounted`);
}

function clusterDeps(options: AdminOptions): Pick<MountDeps, "ask" | "note"> {
  return { ask: (route, ...fields) => ask(options, route, ...fields), note: sayNote };
}

/** The path as the kernel lists it. A file system whose disk has gone answers no look-up. */
function folderNamed(dir: string): string {
  if (dir === "") throw new UsageError("DIR is empty");
  const real = (path: string): string =>
    existsSync(path) ? realpathSync(path) : join(real(dirname(path)), basename(path));
  return real(resolve(dir));
}

function mountText(volume: string, { kind, name, takenAt }: Mount, parts: readonly Part[]): string {
  const source = name === undefined ? `a ${kind}` : `${kind} ${name}`;
  const rows = parts.map((part) => [
    part.name,
    part.sizeBytes === undefined ? "-" : sizeText(part.sizeBytes),
    part.type || "-",
    part.folder ?? part.image ?? "-",
  ]);
  const faults = parts.flatMap(({ name, fault }) => (fault ? `cannot open ${name}: ${fault}` : []));
  const title = `volume ${volume} as it was at ${exactTimeText(takenAt)}, from ${source}`;
  const shown = table(["part", "size", "content", "read-only at"], rows);
  return [title, shown, faults.join("\n")].filter(Boolean).join("\n\n");
}
