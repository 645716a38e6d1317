import { type Command, Help, type HelpConfiguration } from "commander";

/** The heading of the options that all commands for a running cluster share. */
export const clusterOptionsHeading = "Common options:";

/** The layout of `--help`: a command's own options come first, and defaults are not quoted. */
export const helpStyle: HelpConfiguration = {
  subcommandTerm: (command) => {
    const args = command.registeredArguments.map((argument) =>
      argument.required ? `<${argument.name()}>` : `[${argument.name()}]`,
    );
    return [command.name(), ...args].join(" ");
  },
  optionDescription: (option) =>
    new Help().optionDescription(option).replace(/default: "([^"]*)"/, "default: $1"),
  groupItems: (all, visible, groupOf) => {
    const groups = new Help().groupItems(all, visible, groupOf);
    const shared = groups.get(clusterOptionsHeading);
    if (shared === undefined) return groups;
    groups.delete(clusterOptionsHeading);
    return groups.set(clusterOptionsHeading, shared);
  },
};

/** Ends the command's help with examples: what to type, and what it does. */
export function withExamples(
  command: Command,
  ...examples: readonly (readonly [line: string, meaning: string])[]
): Command {
  const width = Math.max(...examples.map(([line]) => line.length));
  const lines = examples.map(([line, meaning]) => `  ${line.padEnd(width)}  ${meaning}`.trimEnd());
  return command.addHelpText("after", ["", "Examples:", ...lines].join("\n"));
}

/** The command and all its subcommands, except hidden ones. */
export function commandsUnder(command: Command): Command[] {
  const visible = command.createHelp().visibleCommands(command);
  return [
    command,
    ...command.commands.filter((sub) => visible.includes(sub)).flatMap(commandsUnder),
  ];
}

/** The command's full name, such as "endisk volume pin". */
export function fullName(command: Command): string {
  return command.parent === null ? command.name() : `${fullName(command.parent)} ${command.name()}`;
}

/** What `--help` prints in a terminal of 100 columns. */
export function helpOf(command: Command): string {
  let text = "";
  command.configureOutput({
    writeOut: (part) => {
      text += part;
    },
    getOutHelpWidth: () => 100,
    getOutHasColors: () => false,
  });
  command.outputHelp();
  return text.trimEnd();
}
