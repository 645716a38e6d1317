import { existsSync } from "node:fs";
import type { Command } from "commander";
import { sizeText } from "../../../../brick/metrics/size-text.ts";
import { isLoopback, parseAddress } from "../../../../brick/rpc/address.ts";
import type { Site } from "../../../../control/api/sites/site-routes.ts";
import { projectName, siteName, volumeName } from "../../../../control/state/values.ts";
import { CommandError, exitCode } from "../../../exit-codes.ts";
import { NewFile } from "../../../linux/held-name-io.ts";
import { readTextFile } from "../../client/store-secrets-io.ts";
import { timeText } from "../../command-line/health-text.ts";
import { withExamples } from "../../command-line/help.ts";
import {
  isWord,
  parseOption,
  parseOptional,
  reachedAddressSchema,
  sizeSchema,
  tokenMinutesSchema,
  UsageError,
} from "../../command-line/options.ts";
import { sayNote } from "../../command-line/output-io.ts";
import { resourceTable } from "../../command-line/resource-table.ts";
import { type AdminOptions, ask, askAndPrint, print, withClusterOptions } from "../admin.ts";

type TokenOptions = AdminOptions & { out?: string; name?: string; minutes: string };
type SetOptions = AdminOptions & {
  name?: string;
  address?: string[];
  quota?: string;
  takeover?: boolean;
  project?: string[] | false;
};

export function addSite(endisk: Command): void {
  const site = withExamples(
    endisk.command("site"),
    ["endisk site token --out oslo.token --name bern", "in Oslo"],
    ["endisk site add oslo --token-file oslo.token", "in Bern"],
  );
  const verb = (usage: string, description: string) =>
    withClusterOptions(site.command(usage).description(description));
  verb("token", "Write a token with which one other site can pair")
    .option("--out <FILE>", "new file for the token, or - for standard output (required)")
    .option("--name <NEW>", "name for the site that uses it (default: site- and 6 hex digits)")
    .option("--minutes <N>", "minutes until the token expires", "60")
    .action(writeToken);
  verb("add <NAME>", "Pair with the site that wrote a token")
    .option("--token-file <FILE>", "what `endisk site token` wrote; - is standard input (required)")
    .action(add);
  verb("list", "List the sites, and whether they answer").action((options: AdminOptions) =>
    askAndPrint(options, "GET /v1/sites", { check: true }, ({ items }) => sitesText(items)),
  );
  verb("set <NAME>", "Change a site's name, address or rights")
    .option("--name <NEW>", "its new name in this cluster")
    .option("--address <HOST:PORT...>", "its site ports, if all of them have changed at once")
    .option("--quota <SIZE>", "limit for the sizes of the volumes that it mirrors to here, or none")
    .option("--takeover", "let a failover there stop this site's primaries (default)")
    .option("--no-takeover", "do not let it")
    .option("--project <PROJECT...>", "all projects here that its mirrors may put volumes into")
    .option("--no-project", "none (default)")
    .action(set);
  verb("offer <NAME>", "Let a site's mirrors adopt volumes, and so read and overwrite them")
    .option("--volume <VOLUMES...>", "named as at that site; the offer lasts a day (required)")
    .option("--withdraw", "take the offer back")
    .action(offer);
  verb("remove <NAME>", "End the pairing with a site that has no mirrors").action(remove);
}

async function writeToken(options: TokenOptions): Promise<void> {
  const { out } = options;
  if (out === undefined) throw new UsageError("--out FILE is missing; - is standard output");
  if (out !== "-" && existsSync(out)) {
    throw new CommandError(exitCode.conflict, `${out} exists: delete it, or choose another name`);
  }
  const name = parseOptional("--name", options.name, siteName) ?? undefined;
  const minutes = parseOption("--minutes", options.minutes, tokenMinutesSchema);
  const { token, ...about } = await ask(options, "POST /v1/site-tokens", { name, minutes });
  if (about.addresses.every((address) => isLoopback(parseAddress(address).host))) {
    sayNote("the site ports are on loopback, so only a cluster on this machine can pair");
  }
  if (out === "-") return print(options, { token, ...about }, () => token);
  new NewFile(out).write(`${token}\n`);
  const made = `${out} pairs one site, until ${timeText(about.validUntil)}.`;
  const next = `Keep it secret, copy it to the other site, and run there:\n  endisk site add NAME --token-file ${out}`;
  print(options, about, () => `${made} ${next}`);
}

async function add(given: string, options: AdminOptions & { tokenFile?: string }): Promise<void> {
  const name = parseOption("NAME", given, siteName);
  if (options.tokenFile === undefined) throw new UsageError("--token-file FILE is missing");
  const token = readTextFile("--token-file", options.tokenFile);
  const site = await ask(options, "POST /v1/sites", { name, token });
  const where = site.addresses.join(", ");
  print(options, site, () => `paired with site ${name} at ${where}; the token is worthless now`);
}

async function remove(given: string, options: AdminOptions): Promise<void> {
  const name = parseOption("NAME", given, siteName);
  const text = `site ${name} is removed; run \`endisk site remove\` there too`;
  await askAndPrint(options, "POST /v1/sites/{name}/remove", { name }, () => text);
}

async function offer(
  given: string,
  options: AdminOptions & { volume?: string[]; withdraw?: boolean },
): Promise<void> {
  const volumes = options.volume?.map((volume) => parseOption("--volume", volume, volumeName));
  if (volumes === undefined) throw new UsageError("--volume is missing");
  const fields = {
    name: parseOption("NAME", given, siteName),
    volumes,
    withdraw: options.withdraw,
  };
  await askAndPrint(options, "POST /v1/sites/{name}/offer", fields, (site) => sitesText([site]));
}

async function set(given: string, options: SetOptions): Promise<void> {
  const { quota, project } = options;
  const changes = {
    to: parseOptional("--name", options.name, siteName) ?? undefined,
    addresses: options.address?.map((text) => parseOption("--address", text, reachedAddressSchema)),
    quotaBytes: isWord(quota, "none")
      ? 0
      : (parseOptional("--quota", quota, sizeSchema) ?? undefined),
    mayTakeOver: options.takeover,
    projects:
      project === false ? [] : project?.map((name) => parseOption("--project", name, projectName)),
  };
  if (Object.values(changes).every((value) => value === undefined)) {
    throw new UsageError("give --name, --address, --quota, --project, --takeover or --no-takeover");
  }
  const name = parseOption("NAME", given, siteName);
  const site = await ask(options, "POST /v1/sites/{name}/set", { name, ...changes });
  print(options, site, () => sitesText([site]));
}

function sitesText(sites: readonly Site[]): string {
  if (sites.length === 0) return "no sites; `endisk site token` begins a pairing";
  const rows = sites.map(({ name, answers, mirrors, quotaBytes, mayTakeOver, addresses }) => [
    name,
    answers === undefined ? "-" : answers ? "yes" : "no",
    mirrors.length,
    quotaBytes === 0 ? "none" : sizeText(quotaBytes),
    mayTakeOver ? "yes" : "no",
    addresses.join(" "),
  ]);
  const faults = sites.flatMap(({ name, fault }) => (fault ? `\nsite ${name}: ${fault}` : []));
  const rights = sites.flatMap(({ name, projects, offers }) => [
    ...(projects.length > 0 ? [`site ${name} may put volumes into: ${projects.join(", ")}`] : []),
    ...offers.map(
      ({ volume, until }) =>
        `site ${name} may adopt and OVERWRITE volume ${volume} until ${timeText(until)}`,
    ),
  ]);
  const heads = ["name", "answers", "mirrors", "quota", "takeover", "addresses"];
  return [resourceTable(heads, rows, sites), ...rights, ...faults].join("\n");
}
