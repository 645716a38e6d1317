import type { Command } from "commander";
import { credentialId } from "../../../../control/state/accounts/account-schema.ts";
import { timeText } from "../../command-line/health-text.ts";
import { parseOption } from "../../command-line/options.ts";
import { table } from "../../command-line/table.ts";
import { type AdminOptions, askAndPrint, withClusterOptions } from "../admin.ts";
import { roleText } from "../project.ts";

export function addCredential(endisk: Command): void {
  const credential = endisk.command("credential");

  withClusterOptions(
    credential.command("list").description("List those that are valid, with their makers"),
  ).action((options: AdminOptions) =>
    askAndPrint(options, "GET /v1/credentials", {}, ({ items }) => {
      if (items.length === 0) return "no API tokens, login links, join tokens or sessions";
      const rows = items.map(({ id, kind, name = "", role, project, madeBy, from, validUntil }) => [
        id,
        kind,
        name,
        role === undefined ? "-" : roleText({ role, project }),
        from === undefined ? (madeBy ?? commandLine) : `${madeBy} from ${from}`,
        timeText(validUntil),
      ]);
      return table(["id", "kind", "name", "role", "made by", "expires"], rows);
    }),
  );

  withClusterOptions(
    credential.command("revoke <ID>").description("Revoke one at once, with all that it made"),
  ).action(async (given: string, options: AdminOptions) => {
    const id = parseOption("ID", given, credentialId);
    await askAndPrint(options, "POST /v1/credentials/{id}/revoke", { id }, ({ revoked }) =>
      withRevoked(`credential ${id} is revoked`, revoked),
    );
  });
}

/** Stands for the maker of what a holder of the cluster secret made. */
export const commandLine = "the command line";

export function withRevoked(done: string, revoked: readonly string[]): string {
  return [done, ...revoked.map((name) => `${name} no longer works`)].join("\n");
}
