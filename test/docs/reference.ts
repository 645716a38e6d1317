import type { Command } from "commander";
import { z } from "zod";
import { traceMeanings } from "../../brick/platform/traces.ts";
import type { Route } from "../../control/api/admin/route.ts";
import { routes } from "../../control/api/http/routes.ts";
import { problemTable } from "../../control/health/problem-codes.ts";
import { eventKinds } from "../../control/state/event-kinds.ts";
import {
  clusterOptionsHeading,
  commandsUnder,
  fullName,
  helpOf,
} from "../../tools/endisk/command-line/help.ts";
import { endiskCommands } from "../../tools/endisk/command-tree.ts";
import { exitCode, exitCodeMeanings } from "../../tools/exit-codes.ts";
import { messagesPage, stateCommandsPage } from "./format-pages.ts";
import { scrapedMetrics } from "./interfaces.ts";
import { code, page, table } from "./markdown.ts";

/**
 * A reference that is written by hand goes stale. So these pages are generated from the product's
 * own tables: `npm run docs` writes them, and test/reference.test.ts compares them.
 */
export async function referencePages(): Promise<Record<string, string>> {
  const pages = {
    ...commandPages(),
    ...routePages(),
    "metrics.md": await metricsPage(),
    "problems.md": problemsPage(),
    "events.md": eventsPage(),
    "traces.md": tracesPage(),
    "messages.md": messagesPage(),
    "state-commands.md": stateCommandsPage(),
    "exit-codes.md": exitCodesPage(),
  };
  return Object.fromEntries(
    Object.entries(pages).map(([name, text]) => [`docs/reference/${name}`, text]),
  );
}

/** The reference's pages. A command or route goes on the first page whose pattern matches it. */
const subjects = [
  ["volumes", "volumes", /^(?:volume|deleted-volume)/],
  ["snapshots", "snapshots", /^(?:snapshot|schedule|journal|mount|unmount)/],
  ["backups", "backups", /^(?:backup|repositor)/],
  ["mirrors", "sites and mirrors", /^(?:site|mirror)/],
  [
    "monitoring",
    "notifications and monitoring",
    /^(?:status|space|top|traffic|event|job|notify|receiver|disk-health|scrape|trace)/,
  ],
  ["projects", "projects", /^project/],
  [
    "access",
    "hosts, users and tokens",
    /^(?:attach|detach|host|discovery|login|session|user|api-token|credential|audit|certif)/,
  ],
  [
    "machines",
    "setting up and upgrading machines",
    /^(?:setup|upgrade|doctor|report|csi|claim|proxmox)/,
  ],
  ["cluster", "the cluster and its bricks", /^/],
] as const;

const subjectOf = (name: string) => subjects.find(([, , pattern]) => pattern.test(name))![0];

function commandPages(): Record<string, string> {
  const endisk = endiskCommands();
  const tops = commandsUnder(endisk).filter(({ parent }) => parent === endisk);
  const common = new RegExp(`\\n\\n${clusterOptionsHeading}(?:\\n .*)+`);
  const section = (command: Command) => {
    const help = helpOf(command)
      .replace(common, "")
      .replace(/\n +-h, --help .*/, "")
      .replace(/\n\nOptions:(?=\n\n|$)/, "");
    return `## ${fullName(command)}\n\n\`\`\`\n${help}\n\`\`\``;
  };
  const pages = subjects.map(([subject, title]) => {
    const own = tops.filter((command) => subjectOf(command.name()) === subject);
    const intro = "Commands that call a cluster also take the [common options](commands.md).";
    const text = page(`Commands: ${title}`, intro, ...own.flatMap(commandsUnder).map(section));
    return [`commands-${subject}.md`, text];
  });
  const rows = tops.map((command) => {
    const name = command.name();
    const link = `commands-${subjectOf(name)}.md#endisk-${name}`;
    return [`[${code(fullName(command))}](${link})`, command.description()];
  });
  const shared = tops
    .find((command) => command.name() === "status")!
    .options.filter(({ helpGroupHeading }) => helpGroupHeading === clusterOptionsHeading)
    .map(({ flags, description }) => [code(flags), description]);
  const index = page(
    "Commands",
    table(["command", "what it does"], rows),
    "Commands that [call a cluster](../guides/install.md#how-commands-find-the-cluster) share these options:",
    table(["option", "meaning"], shared),
  );
  return { "commands.md": index, ...Object.fromEntries(pages) };
}

function routeSection([name, route]: [string, Route]): string {
  const { summary, role, forProjects, input, commands } = route;
  const { properties = {}, required = [] } = z.toJSONSchema(input, {
    io: "input",
    unrepresentable: "any",
  });
  const rows = Object.entries(properties as Record<string, z.core.JSONSchema.JSONSchema>)
    .filter(([field]) => !name.includes(`{${field}}`))
    .map(([field, schema]) => {
      const type = schema.enum?.map((value) => code(String(value))).join(", ") ?? schema.type;
      const fallback = schema.default === undefined ? "" : code(JSON.stringify(schema.default));
      const absent = required.includes(field) ? "required" : fallback;
      return [code(field), String(type ?? ""), absent, schema.description ?? ""];
    });
  const callers = commands?.map((command) => code(`endisk ${command}`)).join(", ");
  return [
    `## ${name}`,
    `${summary}.`,
    `Role: ${role === null ? "none" : code(role)}${forProjects ? ", also in a project" : ""}.${callers ? ` Called by ${callers}.` : ""}`,
    ...(rows.length > 0 ? [table(["field", "type", "default", "meaning"], rows)] : []),
  ].join("\n\n");
}

function routePages(): Record<string, string> {
  const all = Object.entries(routes as Record<string, Route>);
  const pages = subjects.map(([subject, title]) => {
    const own = all.filter(([name]) => subjectOf(name.split("/")[2]!) === subject);
    return [`routes-${subject}.md`, page(`Routes: ${title}`, ...own.map(routeSection))];
  });
  const index = page(
    "Routes of the API",
    subjects.map(([subject, title]) => `- [Routes for ${title}](routes-${subject}.md)`).join("\n"),
    "The parts in braces go into the path. The other fields go into the query of a GET, or the JSON\n" +
      "body of a POST. `GET /v1/openapi.json` also describes the replies. The\n" +
      "[guide](../guides/api.md) explains tokens, errors, retries and jobs.",
  );
  return { "routes.md": index, ...Object.fromEntries(pages) };
}

async function metricsPage(): Promise<string> {
  const rows = (await scrapedMetrics()).map(({ name, labels, type, help }) => [
    code(labels.length > 0 ? `${name}{${labels}}` : name),
    type,
    help,
  ]);
  return page(
    "Metrics",
    "Each brick serves these at `/metrics`, with the labels `cluster` and `brick`, beside the metrics\n" +
      "of Node.js. Those with the label `volume` need an API token.\n" +
      "The [guide](../guides/monitoring.md#metrics-and-alerts) says which to watch.",
    table(["metric", "type", "meaning"], rows),
  );
}

function problemsPage(): string {
  const rows = Object.entries(problemTable).map(([name, row]) => [code(name), ...row]);
  return page(
    "Problems",
    "`endisk status` reports these, each with its details and what you should do. It shows `info` as\n" +
      "`note`. The [guide](../guides/monitoring.md#status) explains the severities.",
    table(["code", "severity", "meaning"], rows),
  );
}

function eventsPage(): string {
  const rows = Object.entries(eventKinds).map(([about, kinds]) => [
    about,
    kinds.map(code).join(", "),
  ]);
  return page(
    "Events",
    "Each [event](../guides/monitoring.md#events) has one of these kinds in `--json` and in the API.\n" +
      "Internal events need no action, and are shown only with `--all`.",
    table(["about", "kinds"], rows),
  );
}

function tracesPage(): string {
  const rows = Object.entries(traceMeanings).map(([name, meaning]) => [code(name), meaning]);
  return page(
    "Traces",
    "A brick records these decisions. Their names and fields may change with any release. The\n" +
      "[guide](../guides/monitoring.md#logs-and-traces) says how to read them.",
    table(["trace", "meaning"], rows),
  );
}

function exitCodesPage(): string {
  const rows = Object.entries(exitCode).map(([name, number]) => [
    String(number),
    exitCodeMeanings[name as keyof typeof exitCode],
  ]);
  return page(
    "Exit codes",
    table(["code", "meaning"], rows),
    "Code 8 also means that `endisk brick can-stop` says no, or that a check keeps `endisk setup`,\n" +
      "`endisk upgrade` or `endisk brick restart` from starting.",
  );
}
