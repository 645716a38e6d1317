import type { Announcement } from "../../brick/cluster/records/receivers.ts";
import type { Problem } from "../api/resources/cluster-resources.ts";
import { noteCharactersMax } from "../state/receivers/receiver-commands.ts";

/**
 * People stop reading notifications that come for every reboot, or ten for one failure. This
 * decides when a receiver gets a message. It compares the problems of `endisk status` with those
 * that the receiver was told of, so a failed delivery needs no queue: the difference remains.
 *
 * A problem is announced when it has lasted for `afterMs`. It ends when it has been absent for the
 * settling time. The receiver hears of that end only if the problem was announced.
 *
 * The settling time is a quarter of `afterMs`. A shorter absence changes nothing, so a problem
 * that flaps is announced once. Changes that happen together share one message.
 */

/** How many problems with one code are announced at a time. Further ones wait for a place. */
export const announcedPerCodeMax = 8;

/** One look at the cluster. */
export interface Observation {
  /** Monotonic time, and the wall clock at the same instant. */
  readonly nowMs: number;
  readonly wallMs: number;
  readonly problems: readonly Problem[];
  /** Subjects, such as "brick 2", that gave no report. Their problems may be hidden, not over. */
  readonly silent: ReadonlySet<string>;
}

interface Sighting {
  readonly sinceMs: number;
  /** Null while the problem is not critical. */
  readonly criticalSinceMs: number | null;
  readonly seenMs: number;
}

/** The recent problems by key. A watch lives in memory, and a new leader begins with null. */
export type Watch = ReadonlyMap<string, Sighting>;

/** The content of one message. */
export interface News {
  /** Problems that are new or have become critical, the worst first. */
  readonly began: readonly Problem[];
  readonly resolved: readonly Announcement[];
  /** Everything that is open once the message is delivered. */
  readonly announced: readonly Announcement[];
}

interface Told {
  readonly afterMs: number;
  readonly announced: readonly Announcement[];
}

/** Returns the next watch, and the news to send or null. Call it at intervals of seconds. */
export function observe(
  before: Watch | null,
  told: Told,
  observation: Observation,
): { watch: Watch; news: News | null } {
  const problems = observation.problems.filter(({ severity }) => severity !== "info");
  const watch = nextWatch(before, told, { ...observation, problems });
  const { afterMs, announced } = told;
  const { nowMs } = observation;
  const settleMs = settleMsOf(afterMs);
  const absentMs = (known: Announcement) => nowMs - watch.get(keyOf(known))!.seenMs;
  const over = announced.filter((known) => absentMs(known) >= settleMs);
  const open = announced.filter((known) => !over.includes(known));
  const waiting = unannounced(problems, open).map(({ problem, isWorse }) => {
    const { sinceMs, criticalSinceMs } = watch.get(keyOf(problem))!;
    return { problem, lastedMs: nowMs - (isWorse ? criticalSinceMs! : sinceMs) };
  });
  // An end waits for the changes around it, or it would read as if all were well. The wait is
  // bounded, because those may go on for ever.
  const isSettled = waiting.length === 0 && open.every((known) => absentMs(known) === 0);
  const isDue =
    waiting.some(({ lastedMs }) => lastedMs >= afterMs) ||
    over.some((known) => isSettled || absentMs(known) >= afterMs + settleMs);
  if (!isDue) return { watch, news: null };
  const began = waiting.filter(({ lastedMs }) => lastedMs >= settleMs).map((of) => of.problem);
  const kept = open.filter((known) => !began.some((problem) => keyOf(problem) === keyOf(known)));
  const news = { began, resolved: over, announced: [...kept, ...began.map(announcementOf)] };
  return { watch, news };
}

function settleMsOf(afterMs: number): number {
  return afterMs / 4;
}

function nextWatch(before: Watch | null, told: Told, observation: Observation): Watch {
  const { nowMs, wallMs, problems, silent } = observation;
  const settleMs = settleMsOf(told.afterMs);
  const watch = new Map([...(before ?? [])].filter(([, { seenMs }]) => nowMs - seenMs < settleMs));
  // A problem that has become the effect of another one is not over.
  const effects = new Set(problems.flatMap((problem) => problem.effects.map(({ code }) => code)));
  for (const known of told.announced) {
    const last = before?.get(keyOf(known));
    const isHidden = silent.has(known.subject) || effects.has(known.code);
    const seenMs = last === undefined || isHidden ? nowMs : last.seenMs;
    watch.set(keyOf(known), { sinceMs: nowMs, criticalSinceMs: null, ...last, seenMs });
  }
  for (const problem of problems) {
    // A new leader credits the time under its predecessor, but watches for the settling time.
    const agoMs = before === null && problem.since ? wallMs - Date.parse(problem.since) : 0;
    const last = watch.get(keyOf(problem));
    const sinceMs = last?.sinceMs ?? nowMs - Math.max(0, Math.min(agoMs, told.afterMs - settleMs));
    const isCritical = problem.severity === "critical";
    const criticalSinceMs = isCritical ? (last?.criticalSinceMs ?? nowMs) : null;
    watch.set(keyOf(problem), { sinceMs, criticalSinceMs, seenMs: nowMs });
  }
  return watch;
}

/** The problems that the receiver does not know, or knows only as warnings (`isWorse`). */
function unannounced(problems: readonly Problem[], open: readonly Announcement[]) {
  const severities = new Map(open.map((known) => [keyOf(known), known.severity as string]));
  const codes = open.map(({ code }) => code);
  return problems.flatMap((problem) => {
    const known = severities.get(keyOf(problem));
    const isWorse = known === "warning" && problem.severity === "critical";
    const hasPlace = codes.filter((code) => code === problem.code).length < announcedPerCodeMax;
    if (known === undefined ? !hasPlace : !isWorse) return [];
    severities.set(keyOf(problem), problem.severity);
    if (!isWorse) codes.push(problem.code);
    return [{ problem, isWorse }];
  });
}

function keyOf({ code, subject }: Pick<Problem, "code" | "subject">): string {
  return `${code} ${subject.slice(0, noteCharactersMax)}`;
}

function announcementOf({ code, subject, severity, what }: Problem): Announcement {
  return {
    code,
    subject: subject.slice(0, noteCharactersMax),
    severity: severity === "critical" ? severity : "warning",
    what: what.slice(0, noteCharactersMax),
  };
}
