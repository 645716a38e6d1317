import type { Command } from "commander";
import { z } from "zod";
import { roles } from "../../../../brick/cluster/records/accounts.ts";
import { apiTokenName, userName } from "../../../../control/state/accounts/account-schema.ts";
import { timeText } from "../../command-line/health-text.ts";
import { parseOption, parseOptional, wholeNumberSchema } from "../../command-line/options.ts";
import { table } from "../../command-line/table.ts";
import { type AdminOptions, askAndPrint, print, withClusterOptions } from "../admin.ts";
import { commandLine, withRevoked } from "../hosts/credential.ts";
import { givenProject, type ProjectOptions, roleText } from "../project.ts";
import { newTokenFile, saveToken } from "./token-file-io.ts";

/** Commands that manage the users and tokens of the dashboard and the HTTP API. */

type TokenOptions = ProjectOptions & { role: string; days?: string; out?: string };

const daysSchema = wholeNumberSchema(1, 3650);

export function addUser(endisk: Command): void {
  const user = endisk.command("user");

  withClusterOptions(
    user.command("list").description("List the users; `endisk login` lets people in"),
  ).action((options: AdminOptions) =>
    askAndPrint(options, "GET /v1/users", {}, ({ items }) => {
      if (items.length === 0) return "no users: `endisk login` prints a link for the first one";
      const rows = items.map(({ name, createdAt, invitedBy = commandLine, ...rights }) => [
        name,
        roleText(rights),
        timeText(createdAt),
        invitedBy,
      ]);
      return table(["user", "role", "since", "invited by"], rows);
    }),
  );

  withClusterOptions(
    user
      .command("set <NAME>")
      .description("Change a user's role; the tokens and links of a former admin end")
      .requiredOption("--role <ROLE>", "viewer, operator or admin"),
  ).action(async (given: string, options: AdminOptions & { role: string }) => {
    const name = parseOption("NAME", given, userName);
    const role = parseOption("--role", options.role, z.enum(roles));
    await askAndPrint(options, "POST /v1/users/{name}/set", { name, role }, ({ revoked }) =>
      withRevoked(`user ${name} has the role ${role}`, revoked),
    );
  });

  withClusterOptions(
    user.command("remove <NAME>").description("Remove a user, with its sessions, tokens and links"),
  ).action(async (given: string, options: AdminOptions) => {
    const name = parseOption("NAME", given, userName);
    await askAndPrint(options, "POST /v1/users/{name}/remove", { name }, ({ revoked }) =>
      withRevoked(`user ${name} is removed`, revoked),
    );
  });
}

export function addApiToken(endisk: Command): void {
  const token = endisk.command("api-token");

  withClusterOptions(token.command("add <NAME>").description("Make a token and print it once"))
    .option("--role <ROLE>", "what the program may do: viewer, operator or admin", "viewer")
    .option("--project <PROJECT>", "confine the role to this project")
    .option("--days <N>", "days until the token expires (default: never)")
    .option("--out <FILE>", "write a token file, with which `endisk` works on another machine")
    .action(async (given: string, options: TokenOptions) => {
      const name = parseOption("NAME", given, apiTokenName);
      const role = parseOption("--role", options.role, z.enum(roles));
      const days = parseOptional("--days", options.days, daysSchema) ?? undefined;
      const fields = { name, role, days, project: givenProject(options) };
      const { out } = options;
      if (out === undefined) {
        return askAndPrint(options, "POST /v1/api-tokens", fields, (made) => made.token);
      }
      await saveToken(out, () => newTokenFile(options, fields));
      const next = `copy ${out} to the other machine, and name it there in ENDISK_API_TOKEN_FILE`;
      print(options, { name, file: out }, () => next);
    });

  withClusterOptions(token.command("list").description("List the tokens")).action(
    (options: AdminOptions) =>
      askAndPrint(options, "GET /v1/api-tokens", {}, ({ items }) => {
        if (items.length === 0) return "no API tokens";
        const rows = items.map(
          ({ name, createdAt, madeBy = commandLine, validUntil, ...rights }) => [
            name,
            roleText(rights),
            timeText(createdAt),
            madeBy,
            timeText(validUntil),
          ],
        );
        return table(["token", "role", "made", "by", "expires"], rows);
      }),
  );

  withClusterOptions(token.command("remove <NAME>").description("Revoke a token at once")).action(
    async (given: string, options: AdminOptions) => {
      const name = parseOption("NAME", given, apiTokenName);
      await askAndPrint(options, "POST /v1/api-tokens/{name}/remove", { name }, ({ revoked }) => {
        const token = `API token ${name}`;
        return withRevoked(
          `${token} is removed`,
          revoked.filter((other) => other !== token),
        );
      });
    },
  );
}
