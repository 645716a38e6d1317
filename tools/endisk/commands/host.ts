import type { Command } from "commander";
import type { InitiatorSummary } from "../../../control/api/api.ts";
import { findCluster } from "../client/find-cluster-io.ts";
import { initiatorNameSchema, parseOption, UsageError } from "../command-line/options.ts";
import { table } from "../command-line/table.ts";
import { type AdminOptions, ask, print, withClusterOptions } from "./admin.ts";
import { type ChapOptions, givenChap, hasChapOptions, withChapOptions } from "./chap-options.ts";

type AddOptions = AdminOptions & ChapOptions & { auth: boolean; replace?: boolean };

const addHelp = `
Example; the name is the host's own, on Linux in /etc/iscsi/initiatorname.iscsi:
  endisk host add iqn.1993-08.org.debian:01:4f2a --generate

Windows, ESXi, FreeBSD and QEMU need --weakest md5.`;

export function addInitiator(endisk: Command): void {
  const initiator = endisk
    .command("host")
    .description("Manage initiators and their CHAP credentials");

  withChapOptions(
    withClusterOptions(
      initiator.command("add <NAME>").description("Add an initiator by its iSCSI name"),
    ),
  )
    .option("--no-auth", "know it by its name alone, which anyone can claim")
    .addHelpText("after", addHelp)
    .option("--replace", "change the credentials of an initiator that exists already")
    .action(async (given: string, options: AddOptions) => {
      const name = parseOption("NAME", given, initiatorNameSchema);
      const wantsChap = hasChapOptions(options);
      if (wantsChap !== options.auth) {
        throw new UsageError(
          "give either a secret (--secret-file FILE or --generate) or --no-auth",
        );
      }
      const { secret } = findCluster(options);
      const made = wantsChap ? givenChap(options, secret, name, name) : null;
      const value = await ask(options, (client) =>
        client.initiatorSet(name, made?.chap ?? null, options.replace === true),
      );
      const generated = made?.generated ?? null;
      const shown = generated === null ? value : { ...value, secret: generated };
      print(options, shown, () => {
        const lines = [initiatorsText([value])];
        if (generated !== null) lines.push("", `secret: ${generated} (it is not shown again)`);
        return lines.join("\n");
      });
    });

  withClusterOptions(
    initiator
      .command("remove <NAME>")
      .description("Remove an initiator that has access to no volume"),
  ).action(async (given: string, options: AdminOptions) => {
    const name = parseOption("NAME", given, initiatorNameSchema);
    await ask(options, (client) => client.initiatorRemove(name));
    print(options, { name }, () => `initiator ${name} is removed`);
  });

  withClusterOptions(initiator.command("list").description("List the initiators")).action(
    async (options: AdminOptions) => {
      const { initiators } = await ask(options, (client) => client.initiatorList());
      print(options, initiators, () => initiatorsText(initiators));
    },
  );

  withClusterOptions(initiator.command("show <NAME>").description("Show one initiator")).action(
    async (given: string, options: AdminOptions) => {
      const name = parseOption("NAME", given, initiatorNameSchema);
      const value = await ask(options, (client) => client.initiatorShow(name));
      print(options, value, () => initiatorsText([value]));
    },
  );
}

export function addDiscovery(endisk: Command): void {
  const chap = endisk
    .command("discovery")
    .description("Manage the CHAP credentials of discovery sessions")
    .command("chap")
    .description("Credentials for all discovery sessions, instead of each initiator's own");

  withChapOptions(
    withClusterOptions(
      chap.command("set").description("Set the credentials that every discovery session needs"),
    ),
  ).action(async (options: AdminOptions & ChapOptions) => {
    const { secret } = findCluster(options);
    const made = givenChap(options, secret, null, "discovery");
    await ask(options, (client) => client.discoveryChap(made.chap));
    const { user, weakest } = made.chap;
    const shown = { user, weakest, ...(made.generated !== null && { secret: made.generated }) };
    print(options, shown, () => {
      const lines = [`discovery needs CHAP user ${user}, with ${weakest} or stronger`];
      if (made.generated !== null) lines.push(`secret: ${made.generated} (it is not shown again)`);
      return lines.join("\n");
    });
  });

  withClusterOptions(
    chap
      .command("clear")
      .description("Let initiators use their own credentials for discovery again"),
  ).action(async (options: AdminOptions) => {
    await ask(options, (client) => client.discoveryChap(null));
    print(options, {}, () => "discovery uses the credentials of each initiator");
  });
}

export function initiatorsText(initiators: readonly InitiatorSummary[]): string {
  if (initiators.length === 0) return "no initiators";
  const rows = initiators.map((one) => [
    one.name,
    one.user === "" ? "none" : `${one.user} (${one.weakest} or stronger)`,
    one.mutualUser || "-",
    one.volumes.map(({ name, lun }) => (lun < 0 ? name : `${name} (LUN ${lun})`)).join(", ") || "-",
  ]);
  return table(["initiator", "CHAP user", "mutual CHAP user", "volumes"], rows);
}
