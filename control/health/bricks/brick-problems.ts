import { type BrickRecord, volumeNamed } from "../../../brick/cluster/cluster-state.ts";
import { isRefilling } from "../../../brick/cluster/losses.ts";
import { mayHoldChunks } from "../../../brick/cluster/placement/placement.ts";
import { durationText } from "../../../brick/metrics/duration-text.ts";
import { levelRefusal } from "../../../brick/rpc/feature-level.ts";
import type { BrickStats } from "../../node/brick-stats.ts";
import { bricksText, counted, isAre } from "../../state/counted-text.ts";
import { divergedBricks } from "../../state/state-hash.ts";
import { diskOf, type Finding, type HealthInput, notedAt } from "../health-input.ts";
import { hasDamagedLog, mayLackChunks } from "../safety.ts";

/** Clocks of bricks may differ by this much before it is a problem. */
export const clockDifferenceMsMax = 10_000;
const cloneShownMs = 3_600_000;

/** Problems that bricks report about themselves. */
export function brickProblems(facts: HealthInput): Finding[] {
  const own = Object.values(facts.state.bricks).flatMap((brick) => {
    const stats = facts.stats.get(brick.number);
    if (brick.status === "removed" || stats === undefined) return [];
    return [...damagedDisk(facts, brick, stats), ...missingKeys(facts, brick, stats)];
  });
  return [
    ...olderCopies(facts),
    ...refusedClones(facts),
    ...own,
    ...differentBuilds(facts),
    ...incompatibleBuilds(facts),
    ...differentStates(facts),
    ...differentClocks(facts),
  ];
}

const refillText = "it fetches what it lacks from the other bricks; that needs all bricks to be up";

function olderCopies(facts: HealthInput): Finding[] {
  return Object.values(facts.state.bricks)
    .filter((brick) => isRefilling(brick) && mayHoldChunks(brick))
    .map(({ number }) => ({
      code: "older_copy",
      concerns: { bricks: [number] },
      subject: `brick ${number}`,
      what: `brick ${number} was started from an older copy of its folder, so data written since that copy may have one copy fewer`,
      sinceMs: notedAt(facts, "brick_rolled_back", `brick ${number}`),
      doing: refillText,
      advice: "keep all bricks running; to take a volume back in time, use its snapshots instead",
      isCause: [diskOf(number)],
    }));
}

/**
 * Reports processes that were started from a copy of a running brick's folder. Such a process
 * exits, so only the event log shows it.
 */
function refusedClones({ events, wallMs }: HealthInput): Finding[] {
  // The difference is absolute, because the clock may have been set back since the event.
  const recent = events.records.filter(
    (event) => event.kind === "clone_refused" && Math.abs(wallMs - event.wallMs) < cloneShownMs,
  );
  return [...new Map(recent.map((event) => [event.subject, event])).values()].map((event) => ({
    code: "clone_refused",
    concerns: { bricks: [Number(event.subject.split(" ")[1])] },
    subject: event.subject,
    what: event.text,
    sinceMs: event.wallMs,
    doing: "the copy has stopped, and nothing was changed",
    advice: "delete the copied folder: while the brick is down, the copy could take its place",
  }));
}

/** Reports disk damage: a warning until repaired, then info, as the disk may still be failing. */
function damagedDisk(facts: HealthInput, brick: BrickRecord, stats: BrickStats): Finding[] {
  const { number } = brick;
  const { corruptChunks, healedChunks, damagedRanges, chunksInDoubt } = stats;
  const subject = `brick ${number}`;
  const cause = [diskOf(number)];
  const findings: Finding[] = [];
  // A brick started from an older disk copy also refetches chunks, but its disk is not damaged.
  if (corruptChunks > 0 || (stats.healingChunks > 0 && !isRefilling(brick))) {
    // Repairs also cover missing chunks, which `corruptChunks` does not include.
    const found = Math.max(corruptChunks, healedChunks + stats.healingChunks);
    const rest =
      healedChunks < found ? "; the others were not in use, unless they are named as lost" : "";
    findings.push({
      code: chunksInDoubt ? "chunks_damaged" : "damage_healed",
      concerns: { bricks: [number] },
      subject,
      what: `brick ${number} has found ${counted(found, "damaged chunk")} since it started, and healed ${healedChunks}`,
      sinceMs: notedAt(facts, "damage_found", subject),
      doing: chunksInDoubt
        ? "damaged data is never served: END looks for good copies on other bricks"
        : `damaged data was never served, and good copies from other bricks have replaced it${rest}`,
      advice: `check its disk and memory; if more appear, \`endisk brick drain ${number}\` and replace it`,
      isCause: chunksInDoubt ? cause : [],
    });
  }
  if (hasDamagedLog(stats)) {
    const ranges = damagedRanges > 0 ? ` in ${counted(damagedRanges, "place")}` : " at its end";
    const isOpen = mayLackChunks(facts, brick);
    findings.push({
      code: isOpen ? "log_damaged" : "damage_healed",
      concerns: { bricks: [number] },
      subject,
      what: `the log of brick ${number} ${isOpen ? "is" : "was"} damaged${ranges}`,
      sinceMs: notedAt(facts, "log_damaged", subject),
      doing: isOpen
        ? "lost map records are restored from other bricks, and lost chunks too once all bricks are up"
        : "what it lost has been restored from other bricks",
      advice: "check its disk",
      isCause: isOpen ? cause : [],
      because: cause,
    });
  } else if (stats.hasUnhealedDamage && !isRefilling(brick)) {
    findings.push({
      code: "damage_unhealed",
      concerns: { bricks: [number] },
      subject,
      what: `brick ${number} has damage that is not healed yet, so some data may have one copy fewer`,
      sinceMs: 0,
      doing: refillText,
      advice: "check its disk; start or remove any brick that is down, also a spare",
      isCause: cause,
      because: cause,
    });
  }
  return findings;
}

function missingKeys(
  facts: HealthInput,
  { number }: BrickRecord,
  { keysLacking }: BrickStats,
): Finding[] {
  if (keysLacking.length === 0) return [];
  const volumes = keysLacking.map((name) => `volume ${name}`).join(", ");
  const subject = `brick ${number}`;
  return [
    {
      code: "key_missing",
      concerns: {
        bricks: [number],
        volumes: keysLacking.flatMap((name) => volumeNamed(facts.state, name)?.uuid ?? []),
      },
      subject,
      what: `brick ${number} does not have the key of ${volumes}`,
      sinceMs: notedAt(facts, "key_missing", subject),
      doing: "other bricks serve these volumes; this one keeps asking them for the key",
      advice: "leave the other bricks running; if none of them has the key, the data is lost",
    },
  ];
}

/** Reports an unfinished upgrade as one problem, however many bricks it concerns. */
function differentBuilds({ stats, build }: HealthInput): Finding[] {
  const others = [...stats].filter(([, report]) => report.build !== build);
  if (others.length === 0) return [];
  const named = bricksText(others.map(([number]) => number));
  const builds = [...new Set(others.map(([, report]) => report.build))].join(" and ");
  return [
    {
      code: "builds_differ",
      concerns: { bricks: others.map(([number]) => number) },
      subject: named,
      what: `${named} ${others.length === 1 ? "runs" : "run"} build ${builds}, but another brick runs ${build}`,
      sinceMs: 0,
      doing: "bricks of both builds work together during an upgrade",
      advice: "install the same build on every machine, and run `endisk upgrade`",
    },
  ];
}

function incompatibleBuilds({ state, stats }: HealthInput): Finding[] {
  return [...stats].flatMap(([number, { installed }]): Finding | [] => {
    if (!installed || levelRefusal(state.level, installed.levels) === null) return [];
    return {
      code: "build_incompatible",
      concerns: { bricks: [number] },
      subject: `brick ${number}`,
      what: `the machine of brick ${number} has build ${installed.build} installed, which does not know the cluster's feature level ${state.level}`,
      sinceMs: 0,
      doing: "the brick runs on, but would not come back after a restart or a reboot",
      advice: "install a package there that knows this level; see docs/guides/upgrade.md",
    };
  });
}

function differentStates({ stats }: HealthInput): Finding[] {
  const diverged = divergedBricks(stats);
  if (diverged.length === 0) return [];
  const named = bricksText(diverged);
  return [
    {
      code: "states_differ",
      concerns: { bricks: diverged },
      subject: named,
      what: `the cluster state of ${named} differs from that of others, although the commands were the same`,
      sinceMs: 0,
      doing: "bricks may disagree on volumes and access; `endisk upgrade` does not go on",
      advice:
        "stop the bricks with the newer build, or else the odd one, and report this as a bug in END; then see docs/guides/upgrade.md",
    },
  ];
}

/** Reports clock skew against this brick's clock. If that clock is wrong, all others are listed. */
function differentClocks({ stats, wallMs }: HealthInput): Finding[] {
  const skewMs = ({ wallMs: theirs }: BrickStats) => Math.abs(theirs - wallMs);
  const others = [...stats].filter(([, report]) => skewMs(report) > clockDifferenceMsMax);
  if (others.length === 0) return [];
  const named = bricksText(others.map(([number]) => number));
  const mostMs = Math.max(...others.map(([, report]) => skewMs(report)));
  const [clocks, upTo] = others.length === 1 ? ["clock", ""] : ["clocks", "up to "];
  return [
    {
      code: "clocks_differ",
      concerns: { bricks: others.map(([number]) => number) },
      subject: named,
      what: `the ${clocks} of ${named} ${isAre(others.length)} ${upTo}${durationText(mostMs)} off from that of another brick`,
      sinceMs: 0,
      doing: "data is safe; but times of events are wrong, and commands may be refused",
      advice: "synchronize the clocks by NTP",
    },
  ];
}
