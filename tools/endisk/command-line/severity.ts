/**
 * The journal takes a line's severity from a prefix such as `<4>` (sd-daemon(3)), which makes
 * `journalctl -p warning` work. A brick's log lines are plain sentences, so their words decide.
 */

const levels = { error: 3, warning: 4, info: 6 } as const;
export type Severity = keyof typeof levels;

/** The first row that matches counts. */
const severities: readonly (readonly [RegExp, Severity])[] = [
  // Hosts choose their names, and come and go for any reason.
  [/^iscsi: \S+ (?:\S+ enters|leaves) /, "info"],
  [/\b(?:damaged|failed|skipped|cannot start|no quorum|is forced)\b/, "error"],
  [/\b(?:cannot|could not|no space|is full|lost|refused|waits?|older copy|bad)\b/, "warning"],
  [/\b(?:trying again|asking again|slowed down|E[A-Z]{4,}|EIO)\b/, "warning"],
];

export function severityOf(line: string): Severity {
  return severities.find(([words]) => words.test(line))?.[1] ?? "info";
}

/** Marks every line of `text` for the journal. */
export function withSeverity(text: string, severity: Severity): string {
  return text.replaceAll(/^/gm, `<${levels[severity]}>`);
}
