import type { Command } from "commander";
import { z } from "zod";
import { chapAlgorithms } from "../../../../brick/cluster/records/initiator-records.ts";
import { windowsSecretBytesMax } from "../../../../control/api/chap-secret.ts";
import type { InputOf } from "../../../../control/api/client/api-call.ts";
import { chapUser } from "../../../../control/state/values.ts";
import { readChapSecret } from "../../client/chap-secret-io.ts";
import { parseOption, parseOptional, UsageError } from "../../command-line/options.ts";
import { sayNote } from "../../command-line/output-io.ts";

/** CHAP options of the commands for hosts and for discovery. */

export interface ChapOptions {
  chapUser?: string;
  secretFile?: string;
  generate?: boolean;
  mutualUser?: string;
  mutualSecretFile?: string;
  weakest: string;
}

export function withChapOptions(command: Command): Command {
  return command
    .option("--chap-user <USER>", "CHAP user name of the host")
    .option(
      "--secret-file <FILE>",
      "file with the host's secret, mode 0600; - reads standard input",
    )
    .option("--generate", "generate a secret of 16 characters and print it once")
    .option("--mutual-user <USER>", "CHAP user name of the target, for mutual authentication")
    .option("--mutual-secret-file <FILE>", "file with the target's secret; - reads standard input")
    .option("--weakest <NAME>", `weakest hash to accept: ${chapAlgorithms.join(", ")}`, "sha256");
}

export function hasChapOptions(options: ChapOptions): boolean {
  const { chapUser, secretFile, generate, mutualUser, mutualSecretFile } = options;
  const given = [chapUser, secretFile, generate, mutualUser, mutualSecretFile];
  return given.some((value) => value !== undefined);
}

/** Converts the options to API fields. With --generate, the cluster creates the secret. */
export function givenChap(options: ChapOptions): InputOf<"POST /v1/discovery-chap"> {
  const { secretFile, generate, mutualUser, mutualSecretFile } = options;
  if ((secretFile === undefined) === (generate === undefined)) {
    throw new UsageError("give either --secret-file FILE or --generate");
  }
  if ((mutualUser === undefined) !== (mutualSecretFile === undefined)) {
    throw new UsageError("--mutual-user and --mutual-secret-file belong together");
  }
  if (secretFile === "-" && mutualSecretFile === "-") {
    throw new UsageError("only one secret can be read from standard input");
  }
  return {
    user: parseOptional("--chap-user", options.chapUser, chapUser) ?? undefined,
    weakest: parseOption("--weakest", options.weakest, z.enum(chapAlgorithms)),
    secret: secretFile === undefined ? undefined : secretIn("--secret-file", secretFile, "host"),
    ...(mutualSecretFile !== undefined && {
      mutual: {
        user: parseOption("--mutual-user", mutualUser, chapUser),
        secret: secretIn("--mutual-secret-file", mutualSecretFile, "target"),
      },
    }),
  };
}

function secretIn(option: string, file: string, owner: string): string {
  const secret = readChapSecret(option, file).toString("ascii");
  if (secret.length > windowsSecretBytesMax) {
    const limit = `Windows takes ${windowsSecretBytesMax} at most`;
    sayNote(`the ${owner}'s secret has ${secret.length} bytes: ${limit}`);
  }
  return secret;
}
