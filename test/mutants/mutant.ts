/** A deliberate bug. */
export interface Mutant {
  /** What the bug does. */
  readonly name: string;
  readonly file: string;
  /** The source text to replace; it must occur exactly once. */
  readonly text: string;
  readonly instead: string;
  /** What must fail: test files, or a program with its arguments. */
  readonly caughtBy: readonly string[];
  /** The test that must fail; absent: any test of these files. */
  readonly scenario?: string;
}

type Breach = Omit<Mutant, "caughtBy" | "scenario"> & { readonly scenario: string };

/** Mutants that are each caught by one test of the same file. */
export function inFile(test: string, breaches: readonly Breach[]): Mutant[] {
  return breaches.map((breach) => ({ ...breach, caughtBy: [test] }));
}

/**
 * Returns `source` with the mutant's bug in it. Throws unless its text fits exactly one place.
 * Text that is not found as written may differ in white space and trailing commas, so that
 * formatting the source does not break a mutant.
 */
export function mutate(source: string, { name, file, text, instead }: Mutant): string {
  const parts = source.split(source.includes(text) ? text : inAnyLayout(text));
  if (parts.length === 2) return parts.join(instead);
  throw new Error(`"${name}": its text stands ${parts.length - 1} times in ${file}`);
}

function inAnyLayout(text: string): RegExp {
  const tokens = text.replace(/,(?=\s*[)\]}])/g, "").match(/\w+|\S/g) ?? [];
  const patterns = tokens.map((token, at) =>
    at > 0 && ")]}".includes(token) ? `(?:,\\s*)?${literally(token)}` : literally(token),
  );
  return new RegExp(patterns.join("\\s*"));
}

/** A regular expression that matches exactly this text. */
export function literally(text: string): string {
  return text.replace(/[\\^$.*+?()[\]{}|/]/g, "\\$&");
}
