import { once } from "node:events";
import { resolve } from "node:path";
import type { Command } from "commander";
import { sizeText } from "../../../../brick/metrics/size-text.ts";
import { addressText, isWildcard } from "../../../../brick/rpc/address.ts";
import { repositoryName } from "../../../../control/state/backups/backup-schema.ts";
import { exitCode } from "../../../exit-codes.ts";
import {
  endpointSchema,
  outerHost,
  parseOption,
  parseOptional,
  reachedAddressSchema,
  sizeSchema,
  UsageError,
} from "../../command-line/options.ts";
import { sayLine } from "../../command-line/output-io.ts";
import { StopDeadline } from "../../runtime/stop-deadline-io.ts";
import { takePidFile } from "../../server/pid-file-io.ts";

interface OpenOptions {
  size?: string;
  data?: string;
  listen?: string;
  address?: string;
}

const help = `
Everything that is stored here is encrypted. The command prints an access token, which the owner of
the cluster gives to \`endisk repository create --access-tokens\`. Send it so that nobody else can
read it. If the output is no terminal, as in a service, it goes to access-token.txt in DIR.

Example:
  endisk backup-server open lab2 --size 500GiB --data /srv/backups --listen 0.0.0.0:3290 \\
    --address lab2.example.org:3290`;

export function addBackupServer(endisk: Command): void {
  endisk
    .command("backup-server")
    .command("open <NAME>")
    .description("Open a backup server, and serve it until the command is stopped")
    .option("--size <SIZE>", "how much may be stored, as in 500GiB (required)")
    .option("--data <DIR>", "folder for the backup server (required)")
    .option("--listen <HOST:PORT>", "where the backup server answers (required)")
    .option("--address <HOST:PORT>", "where the cluster reaches it (default: as --listen)")
    .addHelpText("after", help)
    .action(open);
}

async function open(given: string, options: OpenOptions): Promise<void> {
  const name = parseOption("NAME", given, repositoryName);
  const sizeBytes = parseOption("--size", options.size, sizeSchema);
  const listen = parseOption("--listen", options.listen, endpointSchema);
  const address = parseOptional("--address", options.address, reachedAddressSchema);
  if (options.data === undefined) throw new UsageError("--data is missing");
  const folder = resolve(options.data);
  const pidFile = await takePidFile(`${folder}/server.pid`, { needsPid: false });
  // Imported on demand, so that other commands do not load this code.
  const { openBackupServer } = await import("../../backup-server/server-process-io.ts");
  const { handOverAccessToken } = await import("../../backup-server/server-identity-io.ts");
  const reached = isWildcard(listen.host)
    ? { ...listen, host: outerHost() ?? "127.0.0.1" }
    : listen;
  const server = await openBackupServer({
    name,
    folder,
    sizeBytes,
    listen,
    address: address ?? addressText(reached),
    log: (line) => sayLine(line, process.stderr),
  });
  const used = `${sizeText(server.usedBytes)} of ${sizeText(sizeBytes)} in use`;
  const accessToken = handOverAccessToken(folder, server.accessToken, process.stdout.isTTY);
  // A signal may follow the next line at once.
  const signals = ["SIGINT", "SIGTERM"].map((signal) => once(process, signal));
  sayLine(`backup server ${name} is open at ${addressText(listen)}, ${used}. ${accessToken}`);
  await Promise.race(signals);
  const deadline = new StopDeadline((line) => sayLine(line, process.stderr));
  await deadline.drain("the requests of its cluster", server.close());
  pidFile.endWithProcess();
  deadline.exit(exitCode.done);
}
