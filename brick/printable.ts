/**
 * Replaces control and format characters by "?". Text from outside passes through here before it is
 * shown, because it could steer a terminal (U+009B), reverse a line (U+202E) or forge another one.
 * `JSON.stringify` is not enough: it escapes only the first 32 characters of Unicode.
 */
export function printable(text: string): string {
  return text.replace(/[\p{Cc}\p{Cf}\p{Cs}\p{Zl}\p{Zp}]/gu, "?");
}
