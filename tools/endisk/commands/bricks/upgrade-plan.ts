import type {
  Brick,
  Problem,
  Status,
} from "../../../../control/api/resources/cluster-resources.ts";
import type { ProblemCode } from "../../../../control/health/problem-codes.ts";
import { bricksText, listText } from "../../../../control/state/counted-text.ts";

/** What `endisk upgrade` concludes from the cluster's status. */

type Facts = Pick<Status, "bricks" | "health" | "level">;

const isDue = ({ build, installedBuild }: Brick) =>
  installedBuild !== undefined && installedBuild !== build;
const named = (bricks: readonly Brick[]) => bricksText(bricks.map(({ number }) => number));

/** A brick of the machine to restart next. The leader's comes last, to save elections. */
export function nextToUpgrade({ bricks }: Facts): Brick | undefined {
  const leaderMachine = bricks.find(({ leader }) => leader)?.machine;
  const due = bricks.filter(isDue);
  return due.find(({ machine }) => machine !== leaderMachine) ?? due[0];
}

export function pausingText(volumes: readonly string[]): string {
  return `volumes with one copy may pause (${listText(volumes, 8)})`;
}

/** Warnings that say nothing against the new build. Tenants can cause all but the first at will. */
const harmlessCodes: ReadonlySet<string> = new Set<ProblemCode>([
  "builds_differ",
  "quota_near",
  "quota_reached",
  "limit_near",
  "too_few_bricks",
  "snapshot_late",
  "group_split",
  "backup_failed",
  "backup_old",
  "backup_skipped",
  "backups_forked",
  "schedule_missing",
  "copies_blocked",
  "code_blocked",
  "protection_moved",
  "host_fenced",
  "mirror_names_differ",
  "mirror_last_copy",
]);

export function problemKey({ code, subject }: Problem): string {
  return `${code} ${subject}`;
}

/**
 * Why the upgrade must not go on now, or null. Warnings that are `known` from before it began, such
 * as a late backup, do not hold it up. Nor does a known critical problem of one volume or mirror,
 * which its owner may never mend, or a full cluster, which may need the restart to grow its bricks.
 * `restarting` is the number of the brick whose turn it is.
 */
export function upgradeObstacle(
  { bricks, health }: Facts,
  known: ReadonlySet<string>,
  restarting?: number,
): string | null {
  const silent = bricks.filter(
    ({ status, build }) => status !== "failed" && status !== "removed" && build === undefined,
  );
  if (silent.length > 0) return `there is no answer from ${named(silent)}`;
  const old = bricks.find((brick) => brick.number === restarting && isDue(brick));
  if (old !== undefined) return `${named([old])} still runs ${old.build}`;
  const isObstacle = (problem: Problem) => {
    const { severity, code, subject } = problem;
    const isNew = !known.has(problemKey(problem));
    const mayStay = code === "space_exhausted" || /^(volume|mirror) /.test(subject);
    if (severity === "critical") return isNew || !mayStay;
    return severity === "warning" && isNew && !harmlessCodes.has(code);
  };
  return health.problems.find(isObstacle)?.what ?? null;
}

/** Says which builds run now, and what is left to do. */
export function outcomeText({ bricks, level }: Facts, restarted: readonly number[]): string {
  const running = bricks.filter(({ build }) => build !== undefined);
  const builds = Map.groupBy(running, ({ build }) => build);
  const lines = [...builds].map(([build, group]) => `${build} runs on ${named(group)}`);
  if (restarted.length === 0) lines.unshift("no brick had to restart");
  const unpackaged = running.filter(({ installedBuild }) => installedBuild === undefined);
  if (unpackaged.length > 0) {
    lines.push(`the Debian package does not run ${named(unpackaged)}: see docs/guides/upgrade.md`);
  } else if (builds.size > 1) {
    lines.push("install the same package on every machine, and run `endisk upgrade` again");
  }
  if (builds.size === 1 && running[0]!.level! > level) {
    lines.push("`endisk upgrade --finish` turns its new features on; until then you can go back");
  }
  return lines.join("\n");
}
