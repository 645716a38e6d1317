import { randomBytes } from "node:crypto";
import type { Command } from "commander";
import { z } from "zod";
import { type ChapRecord, chapAlgorithms } from "../../../brick/cluster/initiator-records.ts";
import {
  makeChapSecret,
  sealedChap,
  windowsSecretBytesMax,
} from "../../../control/api/chap-secret.ts";
import { chapUser } from "../../../control/state/values.ts";
import { readChapSecret } from "../client/chap-secret-io.ts";
import { parseOption, UsageError } from "../command-line/options.ts";
import { sayNote } from "../command-line/output-io.ts";

/** CHAP options of the commands for initiators and for discovery. */

export interface ChapOptions {
  chapUser?: string;
  secretFile?: string;
  generate?: boolean;
  mutualUser?: string;
  mutualSecretFile?: string;
  weakest: string;
}

export interface GivenChap {
  readonly chap: ChapRecord;
  /** A secret that was generated, to be shown once; null if the user gave it. */
  readonly generated: string | null;
}

export function withChapOptions(command: Command): Command {
  return command
    .option("--chap-user <USER>", "CHAP user name of the initiator")
    .option(
      "--secret-file <FILE>",
      "file with the initiator's secret, mode 0600; - reads standard input",
    )
    .option("--generate", "generate a secret of 16 characters and print it once")
    .option("--mutual-user <USER>", "CHAP user name of the target, for mutual authentication")
    .option("--mutual-secret-file <FILE>", "file with the target's secret; - reads standard input")
    .option("--weakest <NAME>", `weakest hash to accept: ${chapAlgorithms.join(", ")}`, "sha256");
}

export function hasChapOptions(options: ChapOptions): boolean {
  const { chapUser, secretFile, generate, mutualUser, mutualSecretFile } = options;
  const given = [chapUser, secretFile, generate, mutualUser, mutualSecretFile];
  return given.some((one) => one !== undefined);
}

/**
 * `initiator` owns the credentials; null means discovery. `userDefault` replaces a missing
 * --chap-user.
 */
export function givenChap(
  options: ChapOptions,
  clusterSecret: Buffer,
  initiator: string | null,
  userDefault: string,
): GivenChap {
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
  const user = parseOption("--chap-user", options.chapUser ?? userDefault, chapUser);
  const weakest = parseOption("--weakest", options.weakest, z.enum(chapAlgorithms));
  const isGenerated = secretFile === undefined;
  const secret = isGenerated
    ? makeChapSecret(randomBytes)
    : readChapSecret("--secret-file", secretFile);
  warnOfLength("initiator", secret);
  let mutual: { user: string; secret: Buffer } | null = null;
  if (mutualUser !== undefined) {
    const own = parseOption("--mutual-user", mutualUser, chapUser);
    mutual = { user: own, secret: readChapSecret("--mutual-secret-file", mutualSecretFile!) };
    warnOfLength("target", mutual.secret);
  }
  const credentials = { initiator, user, secret, weakest, mutual };
  const chap = sealedChap(clusterSecret, credentials, randomBytes);
  return { chap, generated: isGenerated ? secret.toString("ascii") : null };
}

function warnOfLength(prover: string, secret: Buffer): void {
  if (secret.length <= windowsSecretBytesMax) return;
  const text = `the ${prover}'s secret has ${secret.length} bytes: Windows takes ${windowsSecretBytesMax} at most`;
  sayNote(text);
}
