import type { Command } from "commander";
import { printable } from "../../../../brick/printable.ts";
import { auditText } from "../../../../control/api/audit/audit-text.ts";
import type { AuditEntry } from "../../../../control/api/resources/audit-resources.ts";
import { timeOf } from "../../../../control/api/resources/fields.ts";
import { timeText } from "../../command-line/health-text.ts";
import { parseOptional } from "../../command-line/options.ts";
import { pastTimeSchema } from "../../command-line/time-options.ts";
import { type AdminOptions, ask, withClusterOptions } from "../admin.ts";

const pageEntries = 1000;

export function addAudit(endisk: Command): void {
  withClusterOptions(
    endisk
      .command("audit")
      .option("--since <TIME>", 'show only entries from then on, as in "2026-12-23 21:00" or 7d')
      .option("--find <WORDS>", 'show only entries that have all these words, as in "ada delete"'),
  )
    .addHelpText("after", "\nWith --json, each line is one entry. The oldest comes first.")
    .action(async (options: AdminOptions & { since?: string; find?: string }) => {
      const sinceMs = parseOptional("--since", options.since, pastTimeSchema);
      const since = sinceMs === null ? undefined : timeOf(sinceMs);
      const lineOf = options.json === true ? JSON.stringify : auditLine;
      let after: string | undefined;
      do {
        const page = await ask(options, "GET /v1/audit", {
          since,
          after,
          find: options.find,
          limit: pageEntries,
        });
        const text = page.items.map((entry) => `${lineOf(entry)}\n`).join("");
        const error = await new Promise((resolve) => process.stdout.write(text, resolve));
        // A reader such as `head` may leave early, but an incomplete export must not seem whole.
        if ((error as NodeJS.ErrnoException | null)?.code === "EPIPE") return;
        if (error) throw error;
        after = page.next;
      } while (after !== undefined);
    });
}

function auditLine(entry: AuditEntry): string {
  const { at, outcome, who = "a stranger", from, count, firstAt } = entry;
  const parts = [
    timeText(at),
    outcome.padEnd(9),
    from === undefined ? who : `${who} from ${from}`,
    auditText(entry),
    count && `(${count} more since ${timeText(firstAt)})`,
  ];
  // Callers chose some of this text, so it must not forge lines or steer the terminal.
  return printable(parts.filter(Boolean).join("  "));
}
