import { type Command, Option } from "commander";
import { sizeText } from "../../../brick/metrics/size-text.ts";
import { printable } from "../../../brick/printable.ts";
import type { InputOf } from "../../../control/api/client/api-call.ts";
import type { Traffic } from "../../../control/api/resources/cluster-resources.ts";
import type { Top } from "../../../control/api/resources/traffic-resources.ts";
import { bricksText, counted } from "../../../control/state/counted-text.ts";
import { timeText } from "../command-line/health-text.ts";
import { withExamples } from "../command-line/help.ts";
import { parseOption } from "../command-line/options.ts";
import { pastTimeSchema } from "../command-line/time-options.ts";
import { type AdminOptions, askAndPrint, withClusterOptions } from "./admin.ts";
import { watchRoute } from "./watch.ts";

interface TopOptions extends AdminOptions, Pick<InputOf<"GET /v1/top">, "volume" | "sort"> {
  at?: string;
  since?: string;
  until?: string;
  all?: boolean;
  watch?: boolean;
}

/** People remember a time only roughly, so `--at` looks this far to each side. */
const aroundMs = 5 * 60_000;
/** With so many rows in each table, all three fit on a small screen. */
const rowsMin = 4;
const rowsDefault = 10;
const hostVolumesMax = 3;

export function addTop(endisk: Command): void {
  const top = endisk
    .command("top")
    .option("--at <TIME>", "show the ten minutes around a past time")
    .option("--since <TIME>", "show the averages since a past time")
    .option("--until <TIME>", "with --since: the end of that period (default: now)")
    .option("--volume <NAME>", "show only this volume, and its hosts")
    .addOption(
      new Option("--sort <ORDER>", "what comes first; the load counts commands and bytes")
        .choices(["load", "iops", "throughput", "latency"])
        .default("load"),
    )
    .option("--all", "show every busy volume and host")
    .option("--watch", "renew it every 2 seconds, also without a terminal or with --json");
  withExamples(
    withClusterOptions(top),
    ["endisk top", "shows who is busy now"],
    ['endisk top --at "1h ago"', "shows who caused the load an hour ago"],
  ).action(async (options: TopOptions) => {
    const { volume, sort, all, json, watch } = options;
    const fields = { volume, sort, ...timesOf(options) };
    const isOnScreen = process.stdout.isTTY && !json && !all && fields.since === undefined;
    const rowsMax = () => (all ? Infinity : isOnScreen ? rowsOnScreen() : rowsDefault);
    const show = watch || isOnScreen ? watchRoute : askAndPrint;
    await show(options, "GET /v1/top", fields, (reply) => topText(reply, rowsMax()));
  });
}

function timesOf({ at, since, until }: TopOptions): { since?: string; until?: string } {
  const read = (option: string, text: string, shiftMs = 0) =>
    new Date(Math.max(0, parseOption(option, text, pastTimeSchema) + shiftMs)).toISOString();
  if (at !== undefined) {
    return { since: read("--at", at, -aroundMs), until: read("--at", at, aroundMs) };
  }
  return {
    ...(since !== undefined && { since: read("--since", since) }),
    ...(until !== undefined && { until: read("--until", until) }),
  };
}

/** Each table also has an empty line, a head and a line for the rest. Four lines are above. */
function rowsOnScreen(): number {
  return Math.max(rowsMin, Math.floor((process.stdout.rows - 4) / 3) - 3);
}

const heads = ["reads/s", "writes/s", "read", "written", "latency"];

function cellsOf(traffic: Traffic): string[] {
  const count = (value: number) => value.toFixed(value > 0 && value < 10 ? 1 : 0);
  const { responseMs } = traffic;
  return [
    count(traffic.readsPerSecond),
    count(traffic.writesPerSecond),
    `${sizeText(traffic.readBytesPerSecond)}/s`,
    `${sizeText(traffic.writeBytesPerSecond)}/s`,
    responseMs === undefined ? "-" : `${responseMs.toFixed(responseMs < 10 ? 2 : 0)} ms`,
  ];
}

/** Names come last, so that the columns of all tables line up and a long name cuts no number. */
function topText(top: Top, rowsMax: number): string {
  const lineOf = (cells: readonly string[], name: string) =>
    `${cells.map((cell) => cell.padStart(9)).join(" ")}  ${printable(name)}`;
  const tableOf = <Row extends { traffic: Traffic }>(
    noun: string,
    rows: readonly Row[],
    nameOf: (row: Row) => string,
  ) => {
    if (rows.length === 0) return [];
    const lines = rows.slice(0, rowsMax).map((row) => lineOf(cellsOf(row.traffic), nameOf(row)));
    const more = `and ${counted(rows.length - lines.length, `more ${noun}`)}, see --all`;
    return ["", lineOf(heads, noun), ...lines, ...(rows.length > rowsMax ? [more] : [])];
  };
  const missing = `no figures from ${bricksText(top.missingBricks)} (down, starting or not upgraded): some traffic may be missing`;
  return [
    `${timeText(top.since)} to ${timeText(top.until)}`,
    ...(top.missingBricks.length > 0 ? [missing] : []),
    lineOf(heads, "").trimEnd(),
    lineOf(cellsOf(top.total), "in all"),
    ...(top.unlisted ? [lineOf(cellsOf(top.unlisted), "of that, too small to be listed")] : []),
    ...tableOf("volume", top.volumes, ({ name, deleted }) => name + (deleted ? " (deleted)" : "")),
    ...tableOf("host", top.hosts, hostText),
    ...tableOf("brick", top.bricks, ({ number }) => String(number)),
  ].join("\n");
}

function hostText({ name = "END itself", alias, volumes }: Top["hosts"][number]): string {
  const more = volumes.length > hostVolumesMax ? ", ..." : "";
  const host = alias === undefined ? name : `${alias} (${name})`;
  return `${host} on ${volumes.slice(0, hostVolumesMax).join(", ")}${more}`;
}
