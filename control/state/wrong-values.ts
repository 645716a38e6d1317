import type { z } from "zod";

const shownMax = 3;
const textShownMax = 63;

/**
 * Describes a schema error for users, with a phrase like "sizeBytes is 5: Too big: ..." for each
 * invalid field. Values of `hidden` fields are not shown.
 */
export function wrongValuesText(
  { issues }: z.ZodError,
  value: unknown,
  hidden: ReadonlySet<unknown>,
): string {
  const shown = issues.slice(0, shownMax).map((issue) => wrongValueText(issue, value, hidden));
  const more = issues.length - shown.length;
  return `${shown.join("; ")}${more > 0 ? `; and ${more} more` : ""}`;
}

function wrongValueText(
  { path, message }: z.core.$ZodIssue,
  whole: unknown,
  hidden: ReadonlySet<unknown>,
): string {
  const field = (path[0] === "command" ? path.slice(1) : path).join(".");
  const value = path.reduce<unknown>((at, key) => Object(at)[key], whole);
  if (value === undefined && path.length > 0) return `${field} is missing`;
  const isShort = typeof value === "string" && value.length <= textShownMax;
  const isShown = !hidden.has(path.at(-1)) && (typeof value === "number" || isShort);
  if (!isShown) return `${field}: ${message}`;
  // Our own messages start with a verb ("is not ..."), whereas zod's are whole sentences.
  const hasVerb = /^(?:is|stands|must) /.test(message);
  return `${field}${hasVerb ? "" : " is"} ${JSON.stringify(value)}${hasVerb ? "" : ":"} ${message}`;
}
