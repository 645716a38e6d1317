import type { Command } from "commander";
import { readPrivateFile } from "../../../../control/api/api-secret-io.ts";
import { parseAttachToken } from "../../../../control/api/attach-protocol.ts";
import { counted } from "../../../../control/state/counted-text.ts";
import { volumeName } from "../../../../control/state/values.ts";
import { CommandError, exitCode } from "../../../exit-codes.ts";
import type { Attached } from "../../../linux/attach/attach-volume-io.ts";
import type { HostMachine } from "../../../linux/attach/host-machine-io.ts";
import { runProgram } from "../../../linux/run-program-io.ts";
import { clusterAddresses, tokenInUse } from "../../client/connect-io.ts";
import { bricksHere } from "../../client/find-cluster-io.ts";
import { askLine } from "../../client/standard-input-io.ts";
import {
  addressHere,
  addressSchema,
  apiPortDefault,
  parseOption,
  tokenMinutesSchema,
  UsageError,
  withDefaultPort,
} from "../../command-line/options.ts";
import { sayNote } from "../../command-line/output-io.ts";
import { type AdminOptions, ask, print, withClusterOptions } from "../admin.ts";

type AttachOptions = AdminOptions & { from?: string; tokenFile?: string; guest?: boolean };

const attachHelp = `
It needs root, systemd, open-iscsi and multipath-tools. Example:
  brick#  endisk volume attach-token db
  host#   endisk attach db --from 10.0.0.1

On a brick's machine, leave out --from: no token is needed there. Run it again after bricks were
added or replaced, to bring the paths up to date.`;

export function addAttach(endisk: Command): void {
  withClusterOptions(endisk.command("attach <NAME>"))
    .option(
      "--from <ADDRESS>",
      `a brick's machine, or its API port if that is not ${apiPortDefault}`,
    )
    .option("--token-file <FILE>", "file with the token (default: ask, or read standard input)")
    .option("--guest", "a virtual machine uses it: activate none of its partitions, LVM or md here")
    .addHelpText("after", attachHelp)
    .action(attach);

  endisk
    .command("detach <NAME>")
    .option("--discard-queued", "first fail the I/O that waits because no path works")
    .option("--json", "print the answer as JSON")
    .action(async (given: string, options: { discardQueued?: boolean; json?: boolean }) => {
      const volume = parseOption("NAME", given, volumeName);
      const deps = { host: await thisHost("detach"), note: sayNote };
      const { detachVolume } = await import("../../../linux/attach/attach-volume-io.ts");
      const wasAttached = await detachVolume(deps, volume, options.discardQueued ?? false);
      const text = wasAttached ? "is detached" : "was not attached by `endisk attach` here";
      print(options, { volume, wasAttached }, () => `${volume} ${text}`);
    });
}

export function addAttachToken(volume: Command): void {
  withClusterOptions(
    volume
      .command("attach-token <NAME>")
      .description("Print a token with which one Linux host can attach the volume"),
  )
    .option("--minutes <N>", "minutes until the token expires", "60")
    .addHelpText("after", "\nOn the host, `endisk attach NAME --from ADDRESS` asks for it.")
    .action(async (given: string, options: AdminOptions & { minutes: string }) => {
      const name = parseOption("NAME", given, volumeName);
      const minutes = parseOption("--minutes", options.minutes, tokenMinutesSchema);
      const made = await ask(options, "POST /v1/volumes/{name}/attach-tokens", { name, minutes });
      if (process.stdout.isTTY && !options.json) {
        const from = clusterAddresses(options)[0]!.replace(`:${apiPortDefault}`, "");
        const within = counted(made.minutes, "minute");
        process.stdout.write(
          `On the host, within ${within}: endisk attach ${name} --from ${from}\n`,
        );
        process.stdout.write("Token: ");
      }
      print(options, made, () => made.token);
    });
}

async function attach(given: string, options: AttachOptions): Promise<void> {
  const name = parseOption("NAME", given, volumeName);
  const from = options.from === undefined ? [] : [apiAddressOf(options.from)];
  const deps = {
    host: await thisHost("attach"),
    from,
    isGuest: options.guest ?? false,
    findCluster: () => {
      if (options.api || hasCredential(options)) return clusterAddresses(options);
      throw new UsageError("no brick runs on this machine: name one with --from ADDRESS");
    },
    getToken: async () => {
      const token = parseAttachToken(await tokenText(name, from, options));
      if (token !== null) return token;
      const message = `that is no attach token; \`endisk volume attach-token ${name}\` prints one`;
      throw new CommandError(exitCode.refused, message);
    },
    note: sayNote,
  };
  const { attachVolume } = await import("../../../linux/attach/attach-volume-io.ts");
  const attached = await attachVolume(deps, name);
  print(options, attached, () => attachedText(attached));
}

function hasCredential(options: AttachOptions): boolean {
  return tokenInUse(options) !== null || bricksHere(options).length > 0;
}

/** Accepts HOST, HOST:PORT, and an IPv6 address with or without brackets. */
function apiAddressOf(given: string): string {
  const text = withDefaultPort(given, apiPortDefault);
  return addressHere(parseOption("--from", text, addressSchema));
}

async function tokenText(name: string, from: string[], options: AttachOptions): Promise<string> {
  const { tokenFile } = options;
  if (tokenFile !== undefined) {
    const text = readPrivateFile(tokenFile);
    if (text === null) throw new UsageError(`--token-file ${tokenFile} is missing`);
    return text;
  }
  const known = hasCredential(options) ? clusterAddresses(options) : [];
  if (!from.every((address) => known.includes(address))) return askLine("Token: ");
  return (await ask(options, "POST /v1/volumes/{name}/attach-tokens", { name, minutes: 5 })).token;
}

async function thisHost(command: string): Promise<HostMachine> {
  if (process.getuid?.() !== 0) {
    throw new UsageError(`\`endisk ${command}\` changes this host's disks: run it with sudo`);
  }
  const host = { run: runProgram, root: "/" };
  // Import late: it needs a native library that most commands do not use.
  const { lockAttachments } = await import("../../../linux/attach/attachments-io.ts");
  await lockAttachments(host);
  return host;
}

function attachedText({ volume, device, isGuest, portals, paths }: Attached): string {
  const some = `${paths} of ${portals.length} paths so far, the others follow when their bricks answer`;
  const all = paths < portals.length ? some : counted(paths, "path");
  const head = `${volume} is ${device}, ${all}; it returns after a reboot`;
  if (isGuest) return `${head}\nIt is a guest's disk, so this host activates nothing on it.`;
  return [
    head,
    "",
    "Only if the volume is new, make a file system:",
    `  mkfs.ext4 ${device}`,
    "To mount it at each boot, add this line to /etc/fstab:",
    `  ${device} /mnt/${volume} auto _netdev,nofail,x-systemd.device-timeout=0 0 2`,
    `Then: systemctl daemon-reload && mount --mkdir /mnt/${volume}`,
    "For a virtual machine's disk, detach it, and attach it with --guest.",
  ].join("\n");
}
