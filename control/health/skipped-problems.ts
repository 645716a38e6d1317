import { skippedKind } from "../state/committed-entry.ts";
import { eventText } from "../state/events.ts";
import type { Finding, HealthInput } from "./health-input.ts";

/** How long such an event is shown as a problem. It needs no repair, and stays in the event log. */
const reportedForMs = 24 * 3_600_000;

/** The texts for problems that exist only as events, not in the cluster state. */
const reportedEvents = [
  {
    code: skippedKind,
    doing: "every brick skipped it, so they still agree; no data is lost",
    advice: "repeat the command if its effect is missing, and report this as a bug in END",
  },
  {
    code: "split_brain",
    doing: "it is ignored, and told to stop for good; this is shown for a day",
    advice:
      "switch it off, and check that no host has used its portal: such writes are in its folder alone, where `endisk rescue` can read them",
  },
] as const;

/** Reports a Raft command that no brick could apply, or a brick running after its expulsion. */
export function skippedProblems({ state, events }: HealthInput): Finding[] {
  const sinceMs = state.clusterTimeMs - reportedForMs;
  return reportedEvents.flatMap((texts) => {
    const newest = events.records.findLast(({ kind }) => kind === texts.code);
    if (newest === undefined || newest.clusterMs <= sinceMs) return [];
    return {
      ...texts,
      concerns: {},
      subject: "cluster",
      what: eventText(newest),
      sinceMs: newest.wallMs,
    };
  });
}
