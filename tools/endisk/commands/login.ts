import type { Command } from "commander";
import { z } from "zod";
import { roles } from "../../../brick/cluster/accounts.ts";
import { parseOption } from "../command-line/options.ts";
import { type AdminOptions, ask, print, withClusterOptions } from "./admin.ts";

interface LoginLinks {
  links: string[];
  minutes: number;
  fingerprint?: string;
}

export function addLogin(endisk: Command): void {
  withClusterOptions(
    endisk
      .command("login")
      .description("Print a link to the dashboard with which one person can choose a password"),
  )
    .option("--role <ROLE>", "what that person may do: viewer or admin", "admin")
    .action(async (options: AdminOptions & { role: string }) => {
      const role = parseOption("--role", options.role, z.enum(roles));
      const made = await ask(options, (client) =>
        client.http<LoginLinks>("POST", "/v1/login-links", { role }),
      );
      print(options, made, () => linkText(made));
    });
}

function linkText({ links, minutes, fingerprint }: LoginLinks): string {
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
