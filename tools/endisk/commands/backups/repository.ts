import { existsSync } from "node:fs";
import type { Command } from "commander";
import { z } from "zod";
import { exactSizeText, sizeText } from "../../../../brick/metrics/size-text.ts";
import { hasExisted } from "../../../../control/api/client/api-call.ts";
import type { Repository, StoreCheck } from "../../../../control/api/resources/backup-resources.ts";
import {
  backupRate,
  repositoryAddress,
  repositoryName,
  storeCa,
  storeEndpoint,
  storeRegion,
} from "../../../../control/state/backups/backup-schema.ts";
import { recoveryKey } from "../../../../control/state/values.ts";
import { exitCode } from "../../../exit-codes.ts";
import { NewRecoveryFile, readRecoveryFile } from "../../client/recovery-file-io.ts";
import { askLine } from "../../client/standard-input-io.ts";
import {
  dependsOnOneServer,
  readAccessTokens,
  readCredentials,
  readTextFile,
} from "../../client/store-secrets-io.ts";
import {
  brickNumberSchema,
  parseOption,
  parseOptional,
  rateSchema,
  shareSchema,
  UsageError,
} from "../../command-line/options.ts";
import { sayNote } from "../../command-line/output-io.ts";
import { resourceTable } from "../../command-line/resource-table.ts";
import { table } from "../../command-line/table.ts";
import { type AdminOptions, ask, askAndPrint, print, withClusterOptions } from "../admin.ts";
import { waitForResult } from "../job.ts";

interface CreateOptions extends AdminOptions {
  at?: string;
  endpoint?: string;
  region?: string;
  caFile?: string;
  credentialsFile?: string;
  accessTokens?: string;
  code?: string;
  encrypt: boolean;
  rate?: string;
  brick?: string;
  recoveryFile?: string;
}

const createHelp = `
Examples:
  endisk repository create usb --at /mnt/usb/end --brick 1
  endisk repository create offsite --at s3://backup/end --endpoint https://s3.example.org \\
    --credentials-file s3.txt --rate 20MiB
  endisk repository create partners --access-tokens tokens.txt
  endisk repository create offsite --recovery-file recovery.txt

The folder or prefix must be empty. For virtual-hosted buckets, write --endpoint as in
https://{bucket}.s3.example.org. Bricks use HTTPS_PROXY and NO_PROXY from their environment.

The credentials file has two lines, the access key ID and the secret access key, or the form of
~/.aws/credentials, which may have a session token. Access tokens come from
\`endisk backup-server open\`, one a line. Only you may be able to read these files (mode 0600).
Give - to read one of them from standard input.

The recovery file of an existing repository is enough: it has the address and the credentials.
A repeated command keeps --rate, --ca-file and --brick. --rate 0 and --brick any remove the limits.

The command prints a recovery file, once. Keep it outside the cluster, then type its key into
\`endisk repository confirm\`.`;

export function addRepository(endisk: Command): void {
  const repository = endisk.command("repository");
  addCreate(repository);

  withClusterOptions(
    repository.command("list").description("List the repositories that the cluster knows"),
  ).action((options: AdminOptions) =>
    askAndPrint(options, "GET /v1/repositories", { sizes: true }, ({ items }) =>
      repositoriesText(items),
    ),
  );

  withClusterOptions(
    repository
      .command("confirm <NAME>")
      .description("Show that the recovery key was written down, by typing it in again"),
  ).action(async (given: string, options: AdminOptions) => {
    const name = parseOption("NAME", given, repositoryName);
    const key = recoveryKey.safeParse(askLine("Recovery key, from the recovery file: "));
    if (!key.success) throw new UsageError(`the recovery key ${key.error.issues[0]!.message}`);
    await askAndPrint(
      options,
      "POST /v1/repositories/{name}/confirm",
      { name, key: key.data },
      () => `the recovery key of ${name} is right`,
    );
  });

  withClusterOptions(
    repository
      .command("test <NAME>")
      .description("Test whether a repository can be reached, and how its store behaves"),
  ).action(async (given: string, options: AdminOptions) => {
    const name = parseOption("NAME", given, repositoryName);
    const checks = await ask(options, "POST /v1/repositories/{name}/test", { name });
    print(options, checks, () => checksText(checks.items));
    if (checks.items.some(({ ok }) => !ok)) process.exitCode = exitCode.unhealthy;
  });

  withClusterOptions(
    repository
      .command("forget <NAME>")
      .description("Make the cluster forget a repository; everything in it stays"),
  ).action(async (given: string, options: AdminOptions) => {
    const name = parseOption("NAME", given, repositoryName);
    await askAndPrint(
      options,
      "POST /v1/repositories/{name}/forget",
      { name },
      ({ address }) => `${name} is forgotten; its backups are still in ${address}`,
    );
  });

  addUpkeep(repository);
}

function addCreate(repository: Command): void {
  withClusterOptions(
    repository
      .command("create <NAME>")
      .description("Add a repository: a folder, a bucket of an S3 store, or backup servers")
      .option("--at <ADDRESS>", "a folder, as in /srv/backup, or s3://BUCKET/PREFIX")
      .option("--endpoint <URL>", "where the S3 service answers (default: Amazon's own)")
      .option("--region <REGION>", "region of the S3 service, if it wants one")
      .option("--ca-file <FILE>", "CA of the S3 service, if the bricks' systems do not trust it")
      .option("--credentials-file <FILE>", "credentials for S3, mode 0600")
      .option(
        "--access-tokens <FILE>",
        "instead of --at: a file with the access tokens of backup servers",
      )
      .option(
        "--code <K+M>",
        "for --access-tokens: any K of K+M backup servers are enough to read, as in 8+8",
      )
      .option("--no-encrypt", "store the data so that anybody who has them can read them")
      .option("--rate <SIZE>", "bandwidth limit of backups, in bytes a second, as in 20MiB")
      .option("--brick <NUMBER>", "the only brick that can reach it, as for a disk in one machine")
      .option(
        "--recovery-file <FILE>",
        "where to save the recovery file; or that of an existing repository",
      ),
  )
    .addHelpText("after", createHelp)
    .action(create);
}

async function create(given: string, options: CreateOptions): Promise<void> {
  const name = parseOption("NAME", given, repositoryName);
  const { recoveryFile: path } = options;
  const isKnown = path !== undefined && (path === "-" || existsSync(path));
  const known = isKnown ? readRecoveryFile(path) : null;
  const saved =
    (options.at ?? options.accessTokens ?? options.code) === undefined ? known?.recoveryFile : null;
  const { address, accessKeyId, secretAccessKey } = saved ?? placeOf(name, options);
  const asked = {
    ...{ name, address, accessKeyId, secretAccessKey },
    endpoint: parseOptional("--endpoint", options.endpoint, storeEndpoint) ?? saved?.endpoint ?? "",
    region: parseOptional("--region", options.region, storeRegion) ?? saved?.region ?? "",
    ca: options.caFile === undefined ? saved?.ca || undefined : readCa(options.caFile),
    encrypt: options.encrypt,
    key: known?.identity,
    bytesPerSecondMax:
      parseOptional("--rate", options.rate, rateSchema.pipe(backupRate)) ?? undefined,
    brick:
      options.brick === "any"
        ? null
        : (parseOptional("--brick", options.brick, brickNumberSchema) ?? undefined),
  };
  // Create the file before the repository, so that a bad path cannot lose the recovery key.
  const file = path === undefined || isKnown ? null : new NewRecoveryFile(path);
  const made = await ask(options, "POST /v1/repositories", asked).catch((error) => {
    file?.remove();
    // The file of another repository is easily named by mistake, and the refusal cannot know of it.
    const other = known?.recoveryFile?.address;
    if (other !== undefined && other !== address) {
      sayNote(
        `${path} is the recovery file of ${other}, so END looked for that repository; for a new one, give --recovery-file a new name`,
      );
    }
    throw error;
  });
  if (hasExisted(made)) {
    file?.remove();
    return print(options, made, () => repositoriesText([made.repository]));
  }
  if (options.accessTokens !== undefined && dependsOnOneServer(asked.secretAccessKey)) {
    sayNote(
      `each backup lies on one backup server alone, and is lost with it; for safety, forget ${name} and create it on two or more new backup servers`,
    );
  }
  const { repository, recoveryFile } = made;
  if (saved && (options.endpoint ?? options.region ?? options.caFile) === undefined) {
    const text = `repository ${name} is at ${repository.address}; its recovery file stays valid`;
    return print(options, { repository }, () => text);
  }
  const isKept = file?.write(recoveryFile) === true;
  const confirm = `Then type its key into \`endisk repository confirm ${name}\`.`;
  const lines = [
    isKept
      ? `The recovery file is in ${options.recoveryFile}. Keep it outside the cluster.`
      : recoveryFile.trimEnd(),
    ...(repository.confirmed ? [] : ["", confirm]),
  ];
  print(options, isKept ? { repository } : made, () => lines.join("\n"));
}

function readCa(path: string): string {
  const ca = storeCa.safeParse(readTextFile("--ca-file", path) || "empty");
  if (ca.success) return ca.data;
  throw new UsageError(`--ca-file ${path} ${ca.error.issues[0]!.message}`);
}

/** The repository's address and credentials, from the command's options. */
function placeOf(name: string, options: CreateOptions) {
  const { at, accessTokens: tokensFile, code, credentialsFile } = options;
  if ((at === undefined) === (tokensFile === undefined)) {
    throw new UsageError("say where the repository shall be: --at ADDRESS or --access-tokens FILE");
  }
  if (tokensFile !== undefined) {
    const chosen = parseOptional("--code", code, serverCodeSchema);
    const accessTokens = readAccessTokens("--access-tokens", tokensFile);
    const secretAccessKey = chosen === null ? accessTokens : `${accessTokens}\ncode ${chosen}`;
    return { address: `servers:${name}`, accessKeyId: "", secretAccessKey };
  }
  if (code !== undefined) throw new UsageError("--code belongs to --access-tokens FILE");
  const address = parseOption("--at", at, repositoryAddress);
  const isS3 = address.startsWith("s3://");
  if (isS3 && credentialsFile === undefined) {
    throw new UsageError("--credentials-file is missing: an S3 store asks for credentials");
  }
  if (!isS3 && credentialsFile !== undefined) {
    throw new UsageError("--credentials-file is for S3 stores, and a folder needs none");
  }
  const none = { accessKeyId: "", secretAccessKey: "" };
  return { address, ...(isS3 ? readCredentials("--credentials-file", credentialsFile!) : none) };
}

const serverCodeSchema = z
  .string()
  .regex(/^\d{1,2}\+\d{1,2}$/, "is not a code: write it as in 8+8");

function addUpkeep(repository: Command): void {
  withClusterOptions(
    repository
      .command("prune <NAME>")
      .description("Free the space that no backup in a repository uses any more")
      .option("--now", "do not wait a day; only if no other cluster is backing up to it"),
  )
    .addHelpText(
      "after",
      "\nThe cluster does this daily. Space is freed a day after it was found to be unused.\n--now also works when the repository is full.",
    )
    .action(async (given: string, options: AdminOptions & { now?: true }) => {
      const name = parseOption("NAME", given, repositoryName);
      await waitForResult(
        options,
        await ask(options, "POST /v1/repositories/{name}/prune", { name, now: options.now }),
      );
    });

  withClusterOptions(
    repository
      .command("verify <NAME>")
      .description("Read the data in a repository, and name the backups that are damaged")
      .option("--read <SHARE>", "read only this share of the data, as in 5%", "100%"),
  ).action(async (given: string, options: AdminOptions & { read: string }) => {
    const name = parseOption("NAME", given, repositoryName);
    const share = parseOption("--read", options.read, shareSchema);
    const started = await ask(options, "POST /v1/repositories/{name}/verify", { name, share });
    await waitForResult(options, started);
  });
}

function checksText(checks: readonly StoreCheck[]): string {
  const rows = checks.map(({ what, ok, result }) => [ok ? "ok" : "FAILED", what, result]);
  return table(["", "tried", "result"], rows);
}

function repositoriesText(repositories: readonly Repository[]): string {
  if (repositories.length === 0) return "no repositories";
  const rows = repositories.map((one) => [
    one.name,
    one.address,
    one.storedBytes === undefined ? "-" : sizeText(one.storedBytes),
    one.encrypted ? "yes" : "no",
    one.confirmed ? "yes" : "NO",
    one.bytesPerSecondMax === undefined ? "-" : `${exactSizeText(one.bytesPerSecondMax)}/s`,
    one.brick === undefined ? "any" : `brick ${one.brick}`,
  ]);
  const heads = [
    "repository",
    "address",
    "takes",
    "encrypted",
    "key written down",
    "at most",
    "reached by",
  ];
  return resourceTable(heads, rows, repositories);
}
