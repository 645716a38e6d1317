import type { Command } from "commander";
import { z } from "zod";
import { roles } from "../../../brick/cluster/accounts.ts";
import type { ApiToken, User } from "../../../control/api/resources/cluster-resources.ts";
import { apiTokenName, userName } from "../../../control/state/account-schema.ts";
import { parseOption, parseOptional, wholeNumberSchema } from "../command-line/options.ts";
import { table } from "../command-line/table.ts";
import { type AdminOptions, ask, print, withClusterOptions } from "./admin.ts";
import { timeText } from "../command-line/health-text.ts";

/** People and programs that use the dashboard and the HTTP API. */

const daysSchema = wholeNumberSchema(1, 3650);

interface List<Item> {
  items: Item[];
}

export function addUser(endisk: Command): void {
  const user = endisk.command("user").description("Manage the users of the dashboard");

  withClusterOptions(
    user.command("list").description("List the users; `endisk login` lets people in"),
  ).action(async (options: AdminOptions) => {
    const { items } = await ask(options, (client) =>
      client.http<List<User>>("GET", "/v1/users?limit=1000"),
    );
    print(options, items, () => {
      if (items.length === 0) return "no users: `endisk login` prints a link for the first one";
      const rows = items.map(({ name, role, createdAt }) => [name, role, timeShown(createdAt)]);
      return table(["user", "role", "since"], rows);
    });
  });

  withClusterOptions(
    user.command("remove <NAME>").description("Remove a user and end its sessions"),
  ).action(async (given: string, options: AdminOptions) => {
    const name = parseOption("NAME", given, userName);
    await ask(options, (client) => client.http("POST", `/v1/users/${name}/remove`));
    print(options, { name }, () => `user ${name} is removed`);
  });
}

export function addApiToken(endisk: Command): void {
  const token = endisk
    .command("api-token")
    .description("Manage the tokens with which programs use the HTTP API");

  withClusterOptions(token.command("add <NAME>").description("Make a token and print it once"))
    .option("--role <ROLE>", "what the program may do: viewer or admin", "viewer")
    .option("--days <N>", "days until the token ends (default: it does not)")
    .action(async (given: string, options: AdminOptions & { role: string; days?: string }) => {
      const name = parseOption("NAME", given, apiTokenName);
      const role = parseOption("--role", options.role, z.enum(roles));
      const days = parseOptional("--days", options.days, daysSchema);
      const input = { name, role, ...(days !== null && { days }) };
      const made = await ask(options, (client) =>
        client.http<ApiToken & { token: string }>("POST", "/v1/api-tokens", input),
      );
      print(options, made, () => made.token);
    });

  withClusterOptions(token.command("list").description("List the tokens")).action(
    async (options: AdminOptions) => {
      const { items } = await ask(options, (client) =>
        client.http<List<ApiToken>>("GET", "/v1/api-tokens?limit=1000"),
      );
      print(options, items, () => {
        if (items.length === 0) return "no API tokens";
        const rows = items.map(({ name, role, createdAt, validUntil }) => [
          name,
          role,
          timeShown(createdAt),
          validUntil === undefined ? "-" : timeShown(validUntil),
        ]);
        return table(["join-token", "role", "made", "ends"], rows);
      });
    },
  );

  withClusterOptions(
    token.command("remove <NAME>").description("Remove a token, which ends its use at once"),
  ).action(async (given: string, options: AdminOptions) => {
    const name = parseOption("NAME", given, apiTokenName);
    await ask(options, (client) => client.http("POST", `/v1/api-tokens/${name}/remove`));
    print(options, { name }, () => `API token ${name} is removed`);
  });
}

/** As times look in all other tables. */
function timeShown(time: string): string {
  return timeText(Date.parse(time));
}
