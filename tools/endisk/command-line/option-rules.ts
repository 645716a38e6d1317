import type { Command, Option } from "commander";
import { commandsUnder, fullName } from "./help.ts";
import { UsageError } from "./options.ts";

/**
 * An option takes effect, or is refused. Commander alone would keep the last of two values, and
 * accept an option that the chosen mode of a command never reads. A test tries the options of every
 * command together, and fails if a row is missing here (options-take-effect.slow.test.ts).
 */

/** Each of the first options needs one of the second, or excludes all of them. */
type Rule = `--${string} ${"need" | "exclude"} --${string}`;

export const optionRules: Readonly<Record<string, readonly Rule[]>> = {
  attach: ["--from exclude --data --api"],
  "backup list": ["--recovery-file exclude --repository --destroyed --data --api"],
  "backup schedule": ["--at exclude --every --off", "--time-zone need --at"],
  "backup status": ["--schedules exclude --missing"],
  "backup restore": [
    "--recovery-file --format --overwrite need --to",
    "--to exclude --project --no-project --no-labels --data --api",
    "--to exclude --copies --code --compress --no-compress --device-class --encrypt --no-encrypt --force",
  ],
  "brick drain": ["--cancel exclude --wait"],
  "certificate show": ["--pem exclude --json"],
  "host add": ["--weakest exclude --no-auth"],
  mount: ["--snapshot --at exclude --backup", "--snapshot exclude --from"],
  "notify add": [
    "--format need --webhook-file",
    "--to --from --tls --user --password-file --helo need --smtp",
  ],
  "proxmox add": ["--token-file exclude --project --replace --data --api"],
  "repository create": ["--credentials-file need --at"],
  rescue: [
    "--portal exclude --to --json",
    "--format --overwrite need --to",
    "--snapshot --at --master-key-file --recovery-key-file need --to --portal",
  ],
  "snapshot list": ["--schedules exclude --journals", "--label exclude --schedules --journals"],
  "snapshot schedule": ["--now --at exclude --off", "--time-zone need --at"],
  status: ["--check exclude --watch"],
  top: [
    "--at exclude --since --until",
    "--until need --since",
    "--all exclude --json",
    "--watch exclude --at --since",
  ],
  upgrade: ["--finish exclude --allow-pause --timeout"],
  "volume list": ["--deleted exclude --label"],
  "volume pin": ["--wait exclude --off"],
};

interface Given {
  readonly command: Command;
  readonly option: Option;
  /** As it was typed, with its value. */
  readonly text: string;
}

/** Makes each command throw a UsageError before it acts, if an option would have no effect. */
export function enforceOptionRules(endisk: Command): void {
  let given: Given[] = [];
  for (const command of commandsUnder(endisk)) {
    for (const option of command.options) {
      command.on(`option:${option.name()}`, (value?: string) => {
        given.push({ command, option, text: `${option.long} ${value ?? ""}`.trimEnd() });
      });
    }
  }
  endisk.hook("preSubcommand", () => {
    given = [];
  });
  endisk.hook("preAction", (_program, command) => {
    const rules = optionRules[fullName(command).replace("endisk ", "")] ?? [];
    const [fault] = [
      ...given.flatMap((each) => wrongUse(command, each, given) ?? []),
      ...rules.flatMap((rule) => brokenRule(rule, given) ?? []),
    ];
    if (fault !== undefined) throw new UsageError(fault);
  });
}

function wrongUse(running: Command, { command, option, text }: Given, all: readonly Given[]) {
  // `endisk brick --data DIR drain 3` would ignore DIR, and might drain another cluster's brick.
  if (command !== running) return `write ${option.long} after the subcommand, not before it`;
  // A script's variable was not set.
  if (/<(?:FILE|DIR)>/.test(option.flags) && text === option.long) return `${text} is empty`;
  if (Array.isArray(command.getOptionValue(option.attributeName())) && !option.negate) return null;
  const rival = all.find(
    (other) => other.option.attributeName() === option.attributeName() && other.text !== text,
  );
  if (rival === undefined) return null;
  if (rival.option === option) return `${option.long} is given twice, and takes one value`;
  return `${option.long} and ${rival.option.long} exclude each other`;
}

function brokenRule(rule: Rule, given: readonly Given[]): string | null {
  const [options, verb, others] = rule.split(/ (need|exclude) /) as [string, string, string];
  const [first, second] = [options, others].map((names) =>
    names.split(" ").find((name) => given.some(({ option }) => option.long === name)),
  );
  if (first === undefined) return null;
  if (verb === "need") return second ? null : `${first} needs ${others.replaceAll(" ", " or ")}`;
  return second ? `${first} and ${second} exclude each other` : null;
}
