import { setTimeout as sleep } from "node:timers/promises";
import type { Command } from "commander";
import { z } from "zod";
import type { EventSummary } from "../../../control/api/api.ts";
import { CommandError, exitCode } from "../command-line/exit-codes.ts";
import { parseOption } from "../command-line/options.ts";
import { type AdminOptions, ask, withClusterOptions } from "./admin.ts";
import { timeText } from "../command-line/health-text.ts";

/** How often `--follow` asks, even while the cluster is unreachable. */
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
      .description("Show what has happened in the cluster, oldest first")
      .option("--all", "show also what END did internally, such as which brick leads what")
      .option("--since <NUMBER>", "show only events after this one")
      .option("--follow", "keep running and print new events"),
  ).action(async (options: EventsOptions) => {
    let since = parseOption("--since", options.since ?? "0", sequenceSchema);
    const first = await ask(options, (client) => client.events(since));
    show(options, first.events, options.follow === true);
    if (options.follow !== true) return;
    since = newest(first.events, since);
    for (;;) {
      await sleep(followEveryMs);
      const events = await eventsNow(options, since);
      show(options, events, true);
      since = newest(events, since);
    }
  });
}

/** Returns no events while the cluster is unreachable; they come with a later call. */
async function eventsNow(options: AdminOptions, since: number): Promise<EventSummary[]> {
  try {
    return (await ask(options, (client) => client.events(since))).events;
  } catch (error) {
    if (error instanceof CommandError && error.exit === exitCode.unavailable) return [];
    throw error;
  }
}

function newest(events: readonly EventSummary[], since: number): number {
  return events.at(-1)?.sequence ?? since;
}

/** JSON output is one array, or one event a line with `--follow`. */
function show(options: EventsOptions, all: readonly EventSummary[], followed: boolean): void {
  const events = all.filter(({ internal }) => options.all === true || !internal);
  if (options.json === true && !followed) {
    process.stdout.write(`${JSON.stringify(events, null, 2)}\n`);
    return;
  }
  const lineOf = options.json === true ? (one: EventSummary) => JSON.stringify(one) : eventLine;
  for (const event of events) process.stdout.write(`${lineOf(event)}\n`);
}

export function eventLine({ sequence, wallMs, severity, text, by }: EventSummary): string {
  const who = by === "" ? "" : ` (${by})`;
  return `${String(sequence).padStart(6)}  ${timeText(wallMs)}  ${severity.padEnd(8)}  ${text}${who}`;
}
