/** In a file with secrets, a blank and "#" or ";" after a value begin a comment. */
export function withoutInlineComments(text: string): string {
  return text.replace(/(?<=\S)[ \t]+[#;].*/g, "");
}
