import type { Command } from "commander";
import type { Host } from "../../../../control/api/resources/cluster-resources.ts";
import { initiatorNameSchema, parseOption, UsageError } from "../../command-line/options.ts";
import { table } from "../../command-line/table.ts";
import { type AdminOptions, askAndPrint, withClusterOptions } from "../admin.ts";
import { addMove, givenProject, type ProjectOptions } from "../project.ts";
import { type ChapOptions, givenChap, hasChapOptions, withChapOptions } from "./chap-options.ts";

type AddOptions = ProjectOptions & ChapOptions & { auth: boolean; replace?: boolean };

const addHelp = `
Example; the name is the host's own, on Linux in /etc/iscsi/initiatorname.iscsi:
  endisk host add iqn.1993-08.org.debian:01:4f2a --generate

Windows, ESXi, FreeBSD and QEMU need --weakest md5.`;

export function addHost(endisk: Command): void {
  const host = endisk.command("host");

  withChapOptions(
    withClusterOptions(host.command("add <NAME>").description("Add a host by its iSCSI name")),
  )
    .option("--no-auth", "know it by its name alone, which anyone can claim")
    .addHelpText("after", addHelp)
    .option("--replace", "change the credentials of a host that exists already")
    .option("--project <PROJECT>", "its project")
    .action(async (given: string, options: AddOptions) => {
      const name = parseOption("NAME", given, initiatorNameSchema);
      const wantsChap = hasChapOptions(options);
      if (wantsChap !== options.auth) {
        throw new UsageError(
          "give either a secret (--secret-file FILE or --generate) or --no-auth",
        );
      }
      const fields = {
        name,
        replace: options.replace,
        project: givenProject(options),
        chap: wantsChap ? givenChap(options) : undefined,
      };
      await askAndPrint(
        options,
        "POST /v1/hosts",
        fields,
        ({ host, secret }) => `${hostsText([host])}${secret ? `\n\n${secretLine(secret)}` : ""}`,
      );
    });

  addMove(host, "host", initiatorNameSchema);

  withClusterOptions(host.command("remove <NAME>").description("Remove a host"))
    .option("--deny", "also revoke its access to all volumes")
    .option("--force", "with --deny: even while the host is logged in")
    .action(async (given: string, options: AdminOptions & { deny?: true; force?: true }) => {
      const name = parseOption("NAME", given, initiatorNameSchema);
      await askAndPrint(
        options,
        "POST /v1/hosts/{name}/remove",
        { name, deny: options.deny, force: options.force },
        () => `host ${name} is removed`,
      );
    });

  withClusterOptions(host.command("list").description("List the hosts")).action(
    (options: AdminOptions) =>
      askAndPrint(options, "GET /v1/hosts", {}, ({ items }) => hostsText(items)),
  );

  withClusterOptions(host.command("show <NAME>").description("Show one host")).action(
    async (given: string, options: AdminOptions) => {
      const name = parseOption("NAME", given, initiatorNameSchema);
      await askAndPrint(options, "GET /v1/hosts/{name}", { name }, (shown) => hostsText([shown]));
    },
  );
}

export function addDiscovery(endisk: Command): void {
  const chap = endisk
    .command("discovery")
    .command("chap")
    .description("Credentials for all discovery sessions, instead of each host's own");

  withChapOptions(
    withClusterOptions(
      chap.command("set").description("Set the credentials that every discovery session needs"),
    ),
  ).action(async (options: AdminOptions & ChapOptions) => {
    await askAndPrint(options, "POST /v1/discovery-chap", givenChap(options), (set) => {
      const line = `discovery needs CHAP user ${set.user}, with ${set.weakest} or stronger`;
      return set.secret === undefined ? line : `${line}\n${secretLine(set.secret)}`;
    });
  });

  withClusterOptions(
    chap.command("clear").description("Let hosts use their own credentials for discovery again"),
  ).action((options: AdminOptions) =>
    askAndPrint(
      options,
      "POST /v1/discovery-chap/clear",
      {},
      () => "discovery uses the credentials of each host",
    ),
  );
}

function secretLine(secret: string): string {
  return `secret: ${secret} (it is not shown again)`;
}

type Grant = Host["volumes"][number];

export function grantWords({ exclusive, readOnly, ownSecret }: Omit<Grant, "name">): string[] {
  const words = [exclusive && "exclusive", readOnly && "read-only", ownSecret && "own secret"];
  return words.filter((word) => word !== undefined);
}

function grantText({ name, ...grant }: Grant): string {
  const words = [...(grant.lun === undefined ? [] : [`LUN ${grant.lun}`]), ...grantWords(grant)];
  return words.length === 0 ? name : `${name} (${words.join(", ")})`;
}

function hostsText(hosts: readonly Host[]): string {
  if (hosts.length === 0) return "no hosts";
  const hasProjects = hosts.some(({ project }) => project !== undefined);
  const rows = hosts.map(({ name, project, chapUser, weakest, mutualUser, volumes, connected }) => [
    name,
    ...(hasProjects ? [project ?? "-"] : []),
    chapUser === undefined ? "none" : `${chapUser} (${weakest} or stronger)`,
    mutualUser ?? "-",
    volumes.map(grantText).join(", ") || "-",
    [...new Set(connected.map(({ volume }) => volume))].join(", ") || "-",
  ]);
  return table(
    [
      "host",
      ...(hasProjects ? ["project"] : []),
      "CHAP user",
      "mutual CHAP user",
      "volumes",
      "logged in to",
    ],
    rows,
  );
}
