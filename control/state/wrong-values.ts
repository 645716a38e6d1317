import type { z } from "zod";
import { exactSizeText } from "../../brick/metrics/size-text.ts";
import { counted } from "./counted-text.ts";

const shownMax = 3;
const textShownMax = 63;

export interface WrongValue {
  /** Its path, as "mail.to.0". */
  field: string;
  /** What follows the field's name in a sentence, as "0 must be at least 100". */
  text: string;
}

/** Says what is wrong with the first invalid fields. Values of `hidden` fields are not shown. */
export function wrongValuesIn(
  { issues }: z.ZodError,
  whole: unknown,
  hidden: ReadonlySet<unknown>,
): WrongValue[] {
  return issues.slice(0, shownMax).map((issue) => {
    const { path } = issue;
    const field = (path[0] === "command" ? path.slice(1) : path).join(".");
    const value = path.reduce<unknown>((at, key) => Object(at)[key], whole);
    if (value === undefined && path.length > 0) return { field, text: "is missing" };
    const isShort = typeof value === "string" && value.length <= textShownMax;
    const isShown = !hidden.has(path.at(-1)) && (typeof value === "number" || isShort);
    const rule = /^(?:Too|Invalid) /.test(issue.message) ? ruleOf(issue, field) : issue.message;
    const hasVerb = /^(?:is|stands|must) /.test(rule);
    const words = [isShown && JSON.stringify(value), !hasVerb && "is wrong:", rule];
    return { field, text: words.filter(Boolean).join(" ") };
  });
}

/** Describes a schema error for users, with a phrase like "iops 5 must be at least 100" a field. */
export function wrongValuesText(
  error: z.ZodError,
  whole: unknown,
  hidden: ReadonlySet<unknown>,
): string {
  const shown = wrongValuesIn(error, whole, hidden).map(({ field, text }) => `${field} ${text}`);
  const more = error.issues.length - shown.length;
  return `${shown.join("; ")}${more > 0 ? `; and ${more} more` : ""}`;
}

const typeTexts: Readonly<Record<string, string>> = {
  string: "text",
  number: "a number",
  int: "a whole number",
  boolean: "true or false",
  array: "a list",
};

/** Words the rule of a schema that has no message of its own. */
function ruleOf(issue: z.core.$ZodIssue, field: string): string {
  switch (issue.code) {
    case "too_small":
      return boundText(issue.inclusive ? "at least" : "more than", issue.minimum, issue, field);
    case "too_big":
      return boundText(issue.inclusive ? "at most" : "less than", issue.maximum, issue, field);
    case "invalid_type":
      return `must be ${typeTexts[issue.expected] ?? "an object"}`;
    case "invalid_value":
      return `must be one of ${issue.values.join(", ")}`;
    case "invalid_format":
      if (issue.format === "email") return "is not a mail address";
      return `must match ${issue.pattern ?? `the format ${issue.format}`}`;
    case "not_multiple_of":
      return `must be a multiple of ${issue.divisor}`;
    default:
      return "is not valid";
  }
}

function boundText(
  side: string,
  bound: number | bigint,
  { origin }: { origin: string },
  field: string,
): string {
  if (origin === "string") return `must have ${side} ${counted(Number(bound), "character")}`;
  if (origin === "array") return `must have ${side} ${counted(Number(bound), "item")}`;
  const isSize = /bytes/i.test(field) && bound >= 1024 && Number(bound) % 1024 === 0;
  return `must be ${side} ${isSize ? exactSizeText(Number(bound)) : bound}`;
}
