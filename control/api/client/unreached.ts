import { reasonOf } from "../../../brick/printable.ts";

/** Turns connection errors into plain text. */

const reasons: readonly (readonly [RegExp, string])[] = [
  [/ECONNREFUSED/, "nothing listens there: start that brick, or name one that runs"],
  [/ECONNRESET|EPIPE|socket hang up|disconnected before/i, "the connection broke"],
  [/ETIMEDOUT|EHOSTUNREACH|ENETUNREACH|EHOSTDOWN/, "that machine does not answer"],
  [/ENOTFOUND|EAI_AGAIN/, "no name server knows that host name"],
  [/TimeoutError|AbortError/, "no answer in time"],
  [/SSL routines|Parse Error|SyntaxError/, "what listens there is no api port of a brick"],
];

/** A connection error as text, with its kind and its causes. */
export function errorText(error: unknown): string {
  return error instanceof Error ? `${error.name}: ${reasonOf(error)}` : String(error);
}

export function whyUnreached(cause: unknown): string {
  const error = errorText(cause);
  const known = reasons.find(([pattern]) => pattern.test(error));
  return known?.[1] ?? (error.replace(/^\w*Error: /, "") || "no answer");
}

/** Formats the connection errors, listing each reason once with all the addresses that had it. */
export function unreachedText(away: readonly { address: string; why: string }[]): string {
  const addresses = new Map<string, string[]>();
  for (const { address, why } of away) addresses.set(why, [...(addresses.get(why) ?? []), address]);
  return [...addresses].map(([why, at]) => `${at.join(", ")}: ${why}`).join("; ");
}
