import { type Command, Help, type Option } from "commander";

/** One shell completion, with its description. */
export interface Candidate {
  readonly value: string;
  readonly meaning: string;
}

/** "files" tells the shell to complete a file or folder name itself. */
export type Completion = readonly Candidate[] | "files";

/** Where the cursor stands: at the value of an option, or at an argument of a command. */
export interface ValuePlace {
  /** The subcommand, such as "volume delete". "" for `endisk` itself. */
  readonly command: string;
  /** The option being completed, such as "--weakest". Absent for a positional argument. */
  readonly option?: string;
  /** The value's name in the help text, such as "NAME" or "FILE". */
  readonly placeholder: string;
}

/** The completions of the last word. `valuesAt` looks up dynamic values, such as volume names. */
export async function completionOf(
  program: Command,
  words: readonly string[],
  valuesAt: (place: ValuePlace) => Promise<readonly Candidate[]>,
): Promise<Completion> {
  const { command, argument, option } = positionAfter(program, words.slice(0, -1));
  const current = words.at(-1) ?? "";
  const [name, value] = splitAtEqualSign(current);
  const given = option ?? (value === null ? null : optionNamed(command, name));
  if (given !== null) {
    const candidates = await valuesOf({ ...placeOf(command, given.flags), option: given.long! });
    const prefix = value === null ? "" : `${name}=`;
    return candidates === "files"
      ? candidates
      : startingWith(
          current,
          candidates.map((candidate) => ({ ...candidate, value: `${prefix}${candidate.value}` })),
        );
  }
  if (current.startsWith("-")) {
    const options = new Help().visibleOptions(command);
    return startingWith(current, options.map(optionCandidate));
  }
  const expected = command.registeredArguments[argument];
  if (expected !== undefined) {
    const values = await valuesOf(placeOf(command, `<${expected.name()}>`));
    return values === "files" ? values : startingWith(current, values);
  }
  if (argument > 0) return [];
  const children = new Help().visibleCommands(command);
  return startingWith(
    current,
    children.map((child) => ({ value: child.name(), meaning: child.description() })),
  );

  async function valuesOf(place: ValuePlace): Promise<Completion> {
    if (/^(?:FILE|DIR)$/.test(place.placeholder)) return "files";
    const choices = place.placeholder.split("|");
    if (choices.length > 1) return choices.map((choice) => ({ value: choice, meaning: "" }));
    return valuesAt(place);
  }
}

interface Position {
  readonly command: Command;
  /** How many arguments of the command were given. */
  readonly argument: number;
  /** The option whose value comes next, or null. */
  readonly option: Option | null;
}

function positionAfter(program: Command, words: readonly string[]): Position {
  let position: Position = { command: program, argument: 0, option: null };
  for (const word of words) {
    const { command, argument, option } = position;
    if (option !== null) position = { ...position, option: null };
    else if (word.startsWith("-")) {
      const [name, value] = splitAtEqualSign(word);
      position = { ...position, option: value === null ? optionNamed(command, name) : null };
    } else {
      const child = command.commands.find((known) => known.name() === word);
      if (child !== undefined && argument === 0) position = { ...position, command: child };
      else position = { ...position, argument: argument + 1 };
    }
  }
  return position;
}

/** The option of that name, if it takes a value. */
function optionNamed(command: Command, name: string): Option | null {
  const option = command.options.find(({ long, short }) => name === long || name === short);
  return option !== undefined && (option.required || option.optional) ? option : null;
}

function placeOf(command: Command, flags: string): ValuePlace {
  const names: string[] = [];
  for (let at: Command | null = command; at?.parent; at = at.parent) names.unshift(at.name());
  const placeholder = /[<[](.*?)(?:,?\.\.\.)?[>\]]/.exec(flags)?.[1] ?? "";
  return { command: names.join(" "), placeholder };
}

function splitAtEqualSign(word: string): [name: string, value: string | null] {
  const at = word.startsWith("--") ? word.indexOf("=") : -1;
  return at < 0 ? [word, null] : [word.slice(0, at), word.slice(at + 1)];
}

function optionCandidate(option: Option): Candidate {
  return { value: option.long ?? option.short!, meaning: option.description };
}

function startingWith(word: string, candidates: readonly Candidate[]): Candidate[] {
  return candidates.filter(({ value }) => value.startsWith(word));
}
