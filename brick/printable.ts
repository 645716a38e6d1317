/**
 * Replaces control and format characters by "?". Text from outside passes through here before it is
 * shown, because it could steer a terminal (U+009B), reverse a line (U+202E) or forge another one.
 * `JSON.stringify` is not enough: it escapes only the first 32 characters of Unicode.
 */
export function printable(text: string): string {
  return text.replace(/[\p{Cc}\p{Cf}\p{Cs}\p{Zl}\p{Zp}]/gu, "?");
}

/** JSON in which those characters are escaped, so that programs still get the value. */
export function printableJson(value: unknown, indent = 2): string {
  const escaped = (unit: string) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, "0")}`;
  return JSON.stringify(value, null, indent).replace(
    /(?!\n)[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/gu,
    (found) => found.split("").map(escaped).join(""),
  );
}

const excerptCharactersMax = 300;
const causesMax = 4;

/** Makes a server's text safe to show: one short line, without markup and control codes. */
export function excerptOf(text: string): string {
  const plain = text.slice(0, 16 * excerptCharactersMax).replace(/<[^<>@]*>/g, " ");
  return printable(plain.replace(/\s+/g, " ").trim().slice(0, excerptCharactersMax));
}

/**
 * An error's message, with those of its causes. Node.js hides the reason there: "fetch failed" has
 * a `cause`, and a host name with several addresses fails with `errors` and no message at all.
 */
export function reasonOf(error: unknown, depth = 0): string {
  if (!(error instanceof Error)) return String(error);
  const causes: unknown[] = error instanceof AggregateError ? error.errors : [error.cause];
  const known = causes.filter((cause) => cause !== undefined && depth < causesMax);
  const below = known.map((cause) => reasonOf(cause, depth + 1)).join(", ");
  return [error.message, below].filter(Boolean).join(": ");
}
