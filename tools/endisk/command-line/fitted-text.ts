/** Wraps text to the terminal's width and truncates it to the terminal's height. */
export function fittedText(
  text: string,
  { columns, rows }: { readonly columns: number; readonly rows: number },
): string[] {
  const lines = text.split("\n").flatMap((line) => wrapped(line, Math.max(1, columns)));
  if (lines.length <= rows) return lines;
  const shown = lines.slice(0, Math.max(0, rows - 1));
  return [...shown, `... and ${lines.length - shown.length} more lines`.slice(0, columns)];
}

function wrapped(line: string, columns: number): string[] {
  const parts: string[] = [];
  for (let at = 0; at < line.length; at += columns) parts.push(line.slice(at, at + columns));
  return parts.length === 0 ? [""] : parts;
}
