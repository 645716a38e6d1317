import { counted } from "../../../control/state/counted-text.ts";

/**
 * Many faults lie outside END: a disk that is not mounted, a blocked port, a missing module.
 * `endisk doctor` finds them without a cluster. The `-io` files gather facts about this machine,
 * and the `-checks` files judge them.
 */

export interface Finding {
  /** An error keeps END from working, or endangers data. A warning does neither at once. */
  readonly severity: "ok" | "warning" | "error";
  /** What was examined, as in "clock". */
  readonly check: string;
  readonly text: string;
  /** The shell command that mends it. Words in capitals are for the operator to fill in. */
  readonly remedy?: string;
}

export function ok(check: string, text: string): Finding {
  return { severity: "ok", check, text };
}

export function warning(check: string, text: string, remedy: string): Finding {
  return { severity: "warning", check, text, remedy };
}

export function error(check: string, text: string, remedy: string): Finding {
  return { severity: "error", check, text, remedy };
}

/** One line for each finding, with its remedy below it. */
export function findingsText(findings: readonly Finding[]): string {
  const width = Math.max(0, ...findings.map(({ check }) => check.length));
  const lines = findings.flatMap(({ severity, check, text, remedy }) => {
    const head = `${severity.padEnd(7)}  ${check.padEnd(width)}  `;
    const below = remedy === undefined ? [] : [`${" ".repeat(head.length)}run: ${remedy}`];
    return [`${head}${text}`, ...below];
  });
  return lines.join("\n");
}

/** The findings, and how many errors and warnings they hold. */
export function verdictText(findings: readonly Finding[]): string {
  const counts = (["error", "warning"] as const).map((wanted) =>
    counted(findings.filter(({ severity }) => severity === wanted).length, wanted),
  );
  return `${findingsText(findings)}\n\n${counts.join(", ")}`;
}
