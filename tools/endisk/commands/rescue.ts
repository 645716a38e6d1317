import type { Command } from "commander";
import { isLoopback, parseAddress } from "../../../brick/rpc/address.ts";
import { dataFolderDefault } from "../client/find-cluster-io.ts";
import { addressSchema, parseOption, UsageError } from "../command-line/options.ts";
import { recoveryKeyOption } from "../keys/recovery-key-io.ts";
import {
  type DestinationOptions,
  destinationOf,
  withDestinationOptions,
} from "../transfer/destination-options.ts";
import { type PastOptions, pastIn, withPastOptions } from "./snapshots/point-in-time.ts";

interface RescueOptions extends DestinationOptions, PastOptions {
  data?: string[];
  list?: boolean;
  to?: string;
  portal?: string;
  masterKeyFile?: string[];
  recoveryKeyFile?: string;
}

const help = `
Nothing is written into the folders. Name all that you still have: each may add something.

  endisk rescue --data /mnt/a --data /mnt/b                        shows what is there
  endisk rescue disk0 --data /mnt/a --data /mnt/b --to disk0.img   writes it to a file`;

export function addRescue(endisk: Command): void {
  const command = endisk
    .command("rescue [VOLUME]")
    .option(
      "--data <DIR>",
      `data directory of a stopped brick or of \`endisk up\`; may be repeated (default: ${dataFolderDefault})`,
      gather,
    )
    .option("--list", "show the volumes and how complete they are (default without VOLUME)")
    .option("--to <FILE>", "write the volume to a file, a block device or - (standard output)")
    .option(
      "--portal <HOST:PORT>",
      "offer it over iSCSI to root and you on this machine, read-only",
    )
    .option(...recoveryKeyOption)
    .option("--master-key-file <FILE>", "a brick's master key; may be repeated", gather);
  withPastOptions(withDestinationOptions(command))
    .option("--json", "print the answer as JSON")
    .addHelpText("after", help)
    .action(async (name: string | undefined, options: RescueOptions) => {
      requireSense(name, options);
      const { data = [dataFolderDefault], masterKeyFile = [], json = false } = options;
      const { to, portal, recoveryKeyFile } = options;
      const { rescue } = await import("../rescue/rescue.ts");
      const sources = { data, masterKeyFiles: masterKeyFile, recoveryKeyFile, json };
      if (name === undefined) await rescue(sources, null);
      else {
        const target = to !== undefined ? { to: destinationOf(to, options) } : { portal: portal! };
        await rescue(sources, { volume: name, ...pastIn(options), target });
      }
    });
}

function gather(value: string, before: readonly string[] = []): string[] {
  return [...before, value];
}

function requireSense(name: string | undefined, options: RescueOptions): void {
  const { to, portal, list } = options;
  const isTarget = to !== undefined || portal !== undefined;
  if (list === true && (isTarget || name !== undefined)) {
    throw new UsageError("--list shows all volumes: leave out VOLUME, --to and --portal");
  }
  if (name === undefined && isTarget) throw new UsageError("VOLUME is missing: see --list");
  if (name !== undefined && !isTarget) {
    throw new UsageError("say where the volume shall go: --to FILE or --portal HOST:PORT");
  }
  if (portal === undefined) return;
  const { host } = parseAddress(parseOption("--portal", portal, addressSchema));
  if (isLoopback(host)) return;
  const why = "is not on loopback, and a rescued volume asks nobody for a password";
  throw new UsageError(`--portal ${portal} ${why}: use 127.0.0.1`);
}
