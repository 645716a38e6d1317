import { setTimeout as sleep } from "node:timers/promises";
import type { Command } from "commander";
import type { ReplyOf } from "../../../../control/api/client/api-call.ts";
import { bricksText } from "../../../../control/state/counted-text.ts";
import { CommandError, exitCode } from "../../../exit-codes.ts";
import { askRecoveryKey } from "../../client/cluster-recovery-key-io.ts";
import { brickNumberSchema, parseOption } from "../../command-line/options.ts";
import { showProgress } from "../../command-line/screen-io.ts";
import { recoveryKeyNotice } from "../../keys/recovery-key-io.ts";
import { type AdminOptions, ask, askPatiently, print, withClusterOptions } from "../admin.ts";
import { noteOnInterrupt } from "../wait-for-job.ts";

type Secret = ReplyOf<"GET /v1/secret">;

const pollEveryMs = 250;
/** A brick changes its file and its port a little apart, so one refusal says nothing. */
const refusalsMax = 8;

const help = `
Rotate the secret after a brick was removed, or a disk or a copy of cluster.secret got into other
hands. Hosts are served meanwhile. Unused login links and join tokens end, and copies of
cluster.secret on other machines must be made again. The recovery key changes too.

Anybody who had the secret could make API tokens. These keep working, so that no program breaks, and
the command names them. --revoke-tokens ends them.

A brick that is left out returns once you copy cluster.secret from a running brick into its folder.`;

const notTakenBack =
  "An old folder with its keys still has its data, volume keys, CHAP secrets, site secrets, TLS key and repository credentials. If one is in other hands, replace those too.";

export function addSecret(endisk: Command): void {
  const secret = endisk.command("secret");
  withClusterOptions(
    secret
      .command("rotate")
      .description("Replace the cluster's secret, so that old copies of it open nothing")
      .addHelpText("after", help),
  )
    .option("--without <NUMBER...>", "bricks that are down, and do not get the new secret")
    .option("--revoke-tokens", "also revoke the API tokens that the command line has made")
    .action(async (options: AdminOptions & { without?: string[]; revokeTokens?: true }) => {
      const given = options.without ?? [];
      const without = given.map((number) => parseOption("--without", number, brickNumberSchema));
      const { revokeTokens = false } = options;
      const begun = await ask(options, "POST /v1/secret/rotate", { without, revokeTokens });
      const stopNoting = noteOnInterrupt("`endisk status` says if it is unfinished");
      const ended = await waitForRotation(options, begun).finally(() => {
        stopNoting();
        showProgress(null);
      });
      const notice = options.json ? "" : await recoveryKeyNotice(() => askRecoveryKey(options));
      print(options, ended, () => `${rotatedText(begun, ended)}\n${notice}`);
    });
  withClusterOptions(
    secret.command("status").description("Show when the cluster's secret was last rotated"),
  ).action(async (options: AdminOptions) => {
    const found = await ask(options, "GET /v1/secret");
    print(options, found, () => statusText(found));
  });
  withClusterOptions(
    secret
      .command("recovery-key")
      .description("Print the key that opens the bricks' data folders on another machine"),
  ).action(async (options: AdminOptions) => {
    const recoveryKey = await askRecoveryKey(options);
    print(options, { recoveryKey }, () => recoveryKey);
  });
}

async function waitForRotation(options: AdminOptions, begun: Secret): Promise<Secret> {
  let [last, refusals] = [begun, 0];
  while (last.progress !== undefined) {
    showProgress({ text: last.progress, step: last.progress });
    await sleep(pollEveryMs);
    try {
      last = (await askPatiently(options, "GET /v1/secret")) ?? last;
    } catch (error) {
      if (!(error instanceof CommandError) || error.exit !== exitCode.refused) throw error;
      refusals += 1;
      if (refusals < refusalsMax) continue;
      const message =
        "the new secret is in force, and this machine has only the old one: copy cluster.secret from the folder of a brick again; `endisk status` then says if the rotation is unfinished";
      throw new CommandError(exitCode.refused, message);
    }
  }
  return last;
}

function statusText({ rotatedAt, progress }: Secret): string {
  if (progress !== undefined) return `a rotation is under way: ${progress}`;
  return rotatedAt === undefined ? "the secret was never rotated" : `last rotated at ${rotatedAt}`;
}

function rotatedText(begun: Secret, { leftOut, apiTokens }: Secret): string {
  const revoked = begun.apiTokens.filter((name) => !apiTokens.includes(name));
  const lines = [
    "the cluster has a new secret, and accepts the old one nowhere",
    revoked.length > 0 &&
      `These API tokens were revoked, with the tokens that they made: ${revoked.join(", ")}.`,
    apiTokens.length > 0 &&
      `These API tokens were made with an old secret, and still work: ${apiTokens.join(", ")}. Remove any that you do not know, or rotate again with --revoke-tokens.`,
    "Users keep their access. If an intruder may have used the old secret, check `endisk user list`.",
    notTakenBack,
    leftOut.length > 0 &&
      `To let ${bricksText(leftOut)} return, copy cluster.secret there from the folder of a running brick.`,
  ];
  return lines.filter(Boolean).join("\n");
}
