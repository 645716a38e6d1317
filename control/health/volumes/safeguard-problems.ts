import { volumeNamed } from "../../../brick/cluster/cluster-state.ts";
import { leftBehind, safeguardIn, safeguardsOf } from "../../state/volumes/safeguards.ts";
import { ofVolumes } from "../concerns.ts";
import { type Finding, type HealthInput, notedAt } from "../health-input.ts";

/** An operator may want a protection to end, so that is only a note, and only for this long. */
const notedForMs = 24 * 3_600_000;
/** The most volumes in each of the two lists. */
const shownMax = 16;

/** Reports the volumes that have less protection than they, or their names, had before. */
export function safeguardProblems(facts: HealthInput): Finding[] {
  const moved = movedNames(facts);
  const isNew = ({ subject }: Finding) => moved.every((other) => other.subject !== subject);
  return [...moved, ...recentLosses(facts).filter(isNew)];
}

function movedNames(facts: HealthInput): Finding[] {
  const { state } = facts;
  const findings = Object.values(state.volumes).flatMap((earlier): Finding[] => {
    const volume = volumeNamed(state, earlier.formerName ?? "");
    const lacking = volume === undefined ? [] : leftBehind(state, earlier, volume);
    if (volume === undefined || lacking.length === 0) return [];
    const subject = `volume ${earlier.formerName}`;
    return [
      {
        code: "protection_moved",
        concerns: ofVolumes([volume]),
        subject,
        what: `${subject} lacks what the earlier volume of this name, now ${earlier.name}, has: ${lacking.join(", ")}`,
        sinceMs: notedAt(facts, "protection_ended", subject),
        doing: "protection stays with a volume, not with its name",
        advice: `give ${subject} the same; if it needs less, delete ${earlier.name} or rename it once more`,
      },
    ];
  });
  return findings.slice(0, shownMax);
}

function recentLosses({ state, events }: HealthInput): Finding[] {
  const sinceMs = state.clusterTimeMs - notedForMs;
  const recent = events.records.filter(
    ({ kind, clusterMs }) => kind === "protection_ended" && clusterMs > sinceMs,
  );
  const bySubject = [...Map.groupBy(recent, ({ subject }) => subject)];
  return bySubject.slice(-shownMax).flatMap(([subject, records]): Finding[] => {
    const volume = volumeNamed(state, subject.split(" ")[1] ?? "");
    if (volume === undefined) return [];
    const lacking = new Set(records.map(({ text }) => safeguardIn(text)));
    for (const regained of safeguardsOf(state, volume)) lacking.delete(regained);
    if (lacking.size === 0) return [];
    return [
      {
        code: "protection_ended",
        concerns: ofVolumes([volume]),
        subject,
        what: `${subject} no longer has ${[...lacking].join(", ")}`,
        sinceMs: records.at(-1)!.wallMs,
        doing: "this is shown for a day",
        advice: "set it up again, unless that was meant; `endisk events` says who ended it",
      },
    ];
  });
}
