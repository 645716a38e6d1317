import { type Command, Option } from "commander";
import { z } from "zod";
import { roles } from "../../../../brick/cluster/records/accounts.ts";
import type { ReplyOf } from "../../../../control/api/client/api-call.ts";
import { userName } from "../../../../control/state/accounts/account-schema.ts";
import { parseOption, parseOptional } from "../../command-line/options.ts";
import { askAndPrint, withClusterOptions } from "../admin.ts";
import { givenProject, type ProjectOptions } from "../project.ts";

export function addLogin(endisk: Command): void {
  withClusterOptions(endisk.command("login"))
    .option("--role <ROLE>", "the new user's role: viewer, operator or admin", "admin")
    .option("--project <PROJECT>", "confine the role, viewer or operator, to this project")
    .addOption(
      new Option("--user <NAME>", "let this existing user choose a new password").conflicts("role"),
    )
    .action(async (options: ProjectOptions & { role: string; user?: string }) => {
      const role = parseOption("--role", options.role, z.enum(roles));
      const user = parseOptional("--user", options.user, userName) ?? undefined;
      await askAndPrint(
        options,
        "POST /v1/login-links",
        { ...(user === undefined ? { role } : { user }), project: givenProject(options) },
        linkText,
      );
    });
}

function linkText({ links, minutes, fingerprint }: ReplyOf<"POST /v1/login-links">): string {
  const [first, ...others] = links;
  const lines = [`Open this link within ${minutes} minutes; it works once:`, "", `  ${first}`];
  if (others.length > 0) {
    const places = others.map((link) => new URL(link).origin);
    lines.push("", `The dashboard is also at ${places.join(", ")}.`);
  }
  if (fingerprint !== undefined) {
    lines.push(
      "",
      "Your browser will warn of the certificate, because no authority signed it. Go on if it shows",
      `this SHA-256 fingerprint: ${fingerprint}`,
      "`endisk certificate set` uses one that browsers know.",
    );
  }
  return lines.join("\n");
}
