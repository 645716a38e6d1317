import { setTimeout as sleep } from "node:timers/promises";
import type { Command } from "commander";
import { z } from "zod";
import type { Event } from "../../../control/api/resources/cluster-resources.ts";
import { timeText } from "../command-line/health-text.ts";
import { parseOption } from "../command-line/options.ts";
import { type AdminOptions, ask, askPatiently, print, withClusterOptions } from "./admin.ts";

/** The polling interval of `--follow`. Polling continues while the cluster is unreachable. */
const followEveryMs = 1000;

const sequenceSchema = z
  .string()
  .regex(/^\d{1,15}$/, "is not the number of an event")
  .transform(Number);

interface EventsOptions extends AdminOptions {
  since?: string;
  follow?: boolean;
  all?: boolean;
}

export function addEvents(endisk: Command): void {
  withClusterOptions(
    endisk
      .command("events")
      .option("--all", "show also what END did internally, such as which brick leads what")
      .option("--since <NUMBER>", "show only events after this one")
      .option("--follow", "keep running and print new events"),
  ).action(async (options: EventsOptions) => {
    const since = parseOption("--since", options.since ?? "0", sequenceSchema);
    const fields = { after: String(since), internal: options.all };
    const first = await ask(options, "GET /v1/events", fields);
    if (options.json === true && options.follow !== true) return print(options, first, () => "");
    // With --json --follow, each line is one event.
    const lineOf = options.json === true ? JSON.stringify : eventLine;
    for (let events = first.items; ;) {
      for (const event of events) process.stdout.write(`${lineOf(event)}\n`);
      if (options.follow !== true) return;
      fields.after = String(events.at(-1)?.sequence ?? fields.after);
      await sleep(followEveryMs);
      events = (await askPatiently(options, "GET /v1/events", fields))?.items ?? [];
    }
  });
}

function eventLine({ sequence, at, severity, text, by }: Event): string {
  const who = by === undefined ? "" : ` (${by})`;
  return `${String(sequence).padStart(6)}  ${timeText(at)}  ${severity.padEnd(8)}  ${text}${who}`;
}
