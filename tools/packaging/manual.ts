import type { Command, Option } from "commander";
import { configurationKeys } from "../endisk/command-line/configuration.ts";
import { commandsUnder, fullName, helpOf } from "../endisk/command-line/help.ts";

/** The man pages (man(7)), made from the command tree so that they say what `--help` says. */

/**
 * The pages by their paths below /usr/share/man: one for `endisk`, one for each of its commands
 * with all subcommands, and one for the configuration file, whose `example` it shows.
 */
export function manPages(endisk: Command, example: string): Map<string, string> {
  const tops = commandsUnder(endisk).filter(({ parent }) => parent === endisk);
  const nameOf = (command: Command) => fullName(command).replace(" ", "-");
  const page = (name: string, section: number, summary: string, lines: string[]) => {
    const title = `.TH ${name.toUpperCase()} ${section} "" "END ${endisk.version()}"`;
    const text = [title, ".nh", ".ad l", ".SH NAME", `${name} \\- ${roff(summary)}`, ...lines, ""];
    return [`man${section}/${name}.${section}`, text.join("\n")] as const;
  };
  const { options } = tops.find((command) => command.name() === "brick")!;
  const keys = options.filter((option) => option.name() in configurationKeys);
  const keyOf = ({ flags }: Option) => flags.replace(/^--(\S+) <(.*)>$/, "$1 = $2");
  return new Map([
    page("endisk", 1, endisk.description(), [
      ...usageLines(endisk),
      ".SH COMMANDS",
      ...tops.flatMap((command) => item(`${nameOf(command)}(1)`, command.description())),
      ...[".SH FILES", ...item("/etc/endisk/endisk.conf", "See endisk.conf(5).")],
    ]),
    ...tops.map((top) =>
      page(nameOf(top), 1, top.description(), [
        ...commandsUnder(top).flatMap(usageLines),
        ...[".SH SEE ALSO", "endisk(1)"],
      ]),
    ),
    page("endisk.conf", 5, "options of the bricks that systemd runs", [
      ...[".SH DESCRIPTION", ...verbatim(example), ".SH KEYS"],
      ...keys.flatMap((option) =>
        item(keyOf(option), option.description.replace("; repeat it at every start", "")),
      ),
      ...[".SH SEE ALSO", "endisk\\-brick(1)"],
    ]),
  ]);
}

function usageLines(command: Command): string[] {
  const help = command.createHelp();
  Object.assign(help, command.configureHelp());
  const whole = helpOf(command);
  const examples = whole.slice(command.helpInformation().trimEnd().length).trim();
  return [
    `.SH ${roff(fullName(command).toUpperCase())}`,
    `\\fB${roff(help.commandUsage(command)).replaceAll(/\n\s*/g, "\n.br\n")}\\fR`,
    ...[".PP", roff(command.description())],
    ...command.options
      .filter(({ hidden }) => !hidden)
      .flatMap((option) => item(option.flags, help.optionDescription(option))),
    ...(examples === "" ? [] : verbatim(examples)),
  ];
}

const item = (term: string, text: string) => [".TP", `\\fB${roff(term)}\\fR`, roff(text)];
const verbatim = (text: string) => [".PP", ".nf", roff(text), ".fi"];

/** Escapes text, so that what a reader copies from the page is what the shell needs. */
function roff(text: string): string {
  const escapes: Record<string, string> = { "\\": "\\e", "-": "\\-", "'": "\\(aq", "`": "\\(ga" };
  return text
    .replaceAll(/[\\'`-]/g, (character) => escapes[character]!)
    .replaceAll(/^\./gm, "\\&.");
}
