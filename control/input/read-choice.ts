import type { z } from "zod";

/**
 * Parses like `schema.safeParse`, but takes each choice in any case and with blanks around it:
 * "INFO" is "info". Other text stays as it was given.
 */
export function parseWithChoices<Value>(schema: z.ZodType<Value>, given: unknown) {
  const result = schema.safeParse(given);
  const choices = choicesIn(result.error?.issues ?? [], []);
  if (choices.length === 0) return result;
  const whole = { given: structuredClone(given) };
  for (const { path, values } of choices) {
    const keys = ["given", ...path];
    const parent = keys.slice(0, -1).reduce((inner, key) => Object(inner)[key], whole as object);
    const text = Reflect.get(Object(parent), keys.at(-1)!);
    if (typeof text !== "string") continue;
    const folded = text.normalize("NFKC").trim().toLowerCase();
    const choice = values.find(
      (value) => typeof value === "string" && value.toLowerCase() === folded,
    );
    if (choice !== undefined) Reflect.set(parent, keys.at(-1)!, choice);
  }
  return schema.safeParse(whole.given);
}

interface Choices {
  readonly path: readonly PropertyKey[];
  readonly values: readonly unknown[];
}

/** The places at which the schema missed one of a list of values. */
function choicesIn(issues: readonly z.core.$ZodIssue[], above: readonly PropertyKey[]): Choices[] {
  return issues.flatMap((issue) => {
    const path = [...above, ...issue.path];
    if (issue.code === "invalid_union") return choicesIn(issue.errors.flat(), path);
    return issue.code === "invalid_value" ? [{ path, values: issue.values }] : [];
  });
}
