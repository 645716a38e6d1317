import { withMachineNames } from "../../brick/cluster/placement/machines.ts";
import { printable, reasonOf } from "../../brick/printable.ts";
import type { Problem } from "../api/resources/cluster-resources.ts";
import { knownTime } from "../api/resources/fields.ts";
import { severities } from "../state/events.ts";
import { backupProblems } from "./backups/backup-problems.ts";
import { absenceProblems } from "./bricks/absence-problems.ts";
import { brickProblems } from "./bricks/brick-problems.ts";
import { certificateProblems } from "./bricks/certificate-problems.ts";
import { classProblems, diskProblems, sickDiskProblems } from "./bricks/disk-problems.ts";
import { domainProblems } from "./bricks/domain-problems.ts";
import { linkProblems } from "./bricks/link-problems.ts";
import { memoryProblems } from "./bricks/memory-problems.ts";
import { miscalculationProblems } from "./bricks/miscalculation-problems.ts";
import { secretProblems } from "./bricks/secret-problems.ts";
import { starvationProblems } from "./bricks/starvation-problems.ts";
import { voterProblems } from "./bricks/voter-problems.ts";
import { ofEverything } from "./concerns.ts";
import type { Finding, HealthInput } from "./health-input.ts";
import { limitProblems } from "./limit-problems.ts";
import { mirrorProblems } from "./mirrors/mirror-problems.ts";
import { problemSeverity } from "./problem-codes.ts";
import { projectProblems } from "./project-problems.ts";
import { receiverProblems } from "./receiver-problems.ts";
import { unreachableProblems } from "./safety.ts";
import { serviceProblems } from "./service-problems.ts";
import { skippedProblems } from "./skipped-problems.ts";
import { spaceProblems } from "./space-problems.ts";
import { codeProblems } from "./volumes/coding.ts";
import { fenceProblems } from "./volumes/fence-problems.ts";
import { doubtProblems, lossProblems } from "./volumes/loss-problems.ts";
import { mapProblems } from "./volumes/map-problems.ts";
import { safeguardProblems } from "./volumes/safeguard-problems.ts";
import { snapshotProblems } from "./volumes/snapshot-problems.ts";

type Check = (facts: HealthInput) => Finding[];

/** The order matters: a cause must come before its effects. */
const checks: readonly Check[] = [
  lossProblems,
  starvationProblems,
  miscalculationProblems,
  linkProblems,
  sickDiskProblems,
  absenceProblems,
  spaceProblems,
  diskProblems,
  classProblems,
  brickProblems,
  memoryProblems,
  doubtProblems,
  voterProblems,
  domainProblems,
  mapProblems,
  unreachableProblems,
  codeProblems,
  serviceProblems,
  projectProblems,
  limitProblems,
  snapshotProblems,
  backupProblems,
  mirrorProblems,
  safeguardProblems,
  fenceProblems,
  secretProblems,
  certificateProblems,
  receiverProblems,
  skippedProblems,
];

/** Problems that get no machine names added, because they quote an event that has them. */
const quotingCodes: ReadonlySet<string> = new Set(["clone_refused", "split_brain"]);

/**
 * One failure has many symptoms, and an operator needs its cause and what to do. Each *-problems.ts
 * derives findings from the cluster state and the bricks' reports. This merges findings with the
 * same cause into one problem, and sorts the worst first. Severity `info` needs no action.
 */
export function problemsOf(facts: HealthInput): Problem[] {
  return problemsIn(findingsOf(facts));
}

export function problemsIn(groups: readonly Finding[][]): Problem[] {
  return groups.map(problemOf).sort((a, b) => rankOf(b) - rankOf(a));
}

/** The findings, in one group for each cause. A group begins with its cause. */
export function findingsOf(facts: HealthInput): Finding[][] {
  const findings = checks.flatMap((check) => foundBy(check, facts));
  const named = (text: string) => withMachineNames(facts.state, text);
  return groupedByCause(
    findings.map((finding) => ({
      ...finding,
      what: quotingCodes.has(finding.code) ? finding.what : named(finding.what),
      advice: named(finding.advice),
    })),
  );
}

/** Attaching a volume reads it with its problems. A bug in one check must not prevent that. */
function foundBy(check: Check, facts: HealthInput): Finding[] {
  try {
    return check(facts);
  } catch (error) {
    return [
      {
        code: "health_unknown",
        concerns: ofEverything,
        subject: "cluster",
        what: `there may be problems that are not shown: ${check.name || "a check"} failed with "${printable(reasonOf(error))}"`,
        sinceMs: 0,
        doing: "the other checks go on, and volumes are not affected",
        advice: "report this as a bug in END, with the file that `endisk report` writes",
      },
    ];
  }
}

function groupedByCause(findings: readonly Finding[]): Finding[][] {
  const causes = new Map<string, Finding[]>();
  const groups: Finding[][] = [];
  for (const finding of findings) {
    const { isCause = [], because = [] } = finding;
    const cause = because.find((name) => causes.has(name));
    const group = cause === undefined ? [] : causes.get(cause)!;
    if (cause === undefined) groups.push(group);
    group.push(finding);
    for (const name of isCause) if (!causes.has(name)) causes.set(name, group);
  }
  return groups;
}

function problemOf(group: readonly Finding[]): Problem {
  const { code, subject, what, doing, advice, sinceMs } = group[0]!;
  const severity = severities.findLast((it) =>
    group.some(({ code }) => problemSeverity[code] === it),
  )!;
  const effects = group.slice(1).map(({ code, what }) => ({ code, what }));
  return { code, subject, what, doing, advice, severity, since: knownTime(sinceMs), effects };
}

function rankOf({ severity }: Pick<Problem, "severity">): number {
  return severities.indexOf(severity);
}
