/** What people put around a value in a file: quotes, and a comment behind it. */

/** A blank and "#" or ";" after a value begin a comment. */
export function withoutInlineComments(text: string): string {
  return text.replace(/(?<=\S)[ \t]+[#;].*/g, "");
}

/** The value of one line. Within quotes, nothing is a comment. */
export function bareValue(text: string): string {
  const quoted = /^(?:"([^"]*)"|'([^']*)'|[“„]([^“”]*)[“”])\s*(?:[#;].*)?$/.exec(text.trim());
  return quoted?.slice(1).join("") ?? withoutInlineComments(text.trim());
}
