import { withoutBusiest } from "../../brick/rpc/eviction.ts";
import { counted } from "./counted-text.ts";
import type { EventKind } from "./event-kinds.ts";

/**
 * The event log for operators, newest last. It is replicated with the cluster state, so every brick
 * shows the same and a restart loses nothing. No decision depends on it.
 */
export interface EventLog {
  /** The sequence number of the next event; the first is 1. */
  readonly next: number;
  readonly records: readonly EventRecord[];
}

/** `info`: an action or a recovery. `warning`: needs attention. `critical`: service is affected. */
export const severities = ["info", "warning", "critical"] as const;
export type Severity = (typeof severities)[number];

export interface EventRecord {
  /** The event's sequence number. It gets a new one when a similar event is merged into it. */
  readonly sequence: number;
  /** Cluster time and the leader's wall clock. `wallMs` is 0 if unknown. */
  readonly clusterMs: number;
  readonly wallMs: number;
  readonly severity: Severity;
  /** The machine-readable kind, such as `brick_down` or `volume_created` (event-kinds.ts). */
  readonly kind: string;
  /** What the event is about, such as "brick 2", "volume disk0" or "cluster". */
  readonly subject: string;
  /** The message. For merged events it follows a count and noun, such as "17 map shards". */
  readonly text: string;
  /** The project whose users may see the event. */
  readonly project?: string | undefined;
  /** Who caused the event, and from where. Absent if END itself or a host did. */
  readonly by?: string;
  /** Set if similar events were merged: how many, of what ("map shard"), and when the first was. */
  readonly gathered?: { readonly count: number; readonly noun: string; readonly sinceMs: number };
}

/** An event that is to be recorded. */
export interface EventDraft extends Pick<EventRecord, "severity" | "subject" | "text" | "project"> {
  readonly kind: EventKind;
  readonly gathered?: { readonly count: number; readonly noun: string };
}

/** When an event happened by the leader's clocks, and who caused it. */
interface EventStamp {
  readonly clusterMs: number;
  readonly wallMs: number;
  readonly by?: string;
}

/** The oldest events are evicted beyond this. A full log adds about 100 KiB to a Raft snapshot. */
export const eventsMax = 512;
export const eventTextMax = 400;
/** Events with the same kind, subject and text are merged if they occur within this time. */
const gatherMs = 10_000;
/** How many of the newest events are searched for a similar one. */
const gatherAmongMax = 32;

export const emptyEventLog: EventLog = { next: 1, records: [] };

/** Returns the log with these events appended. */
export function withEvents(
  log: EventLog,
  drafts: readonly EventDraft[],
  stamp: EventStamp,
): EventLog {
  if (drafts.length === 0) return log;
  const records = [...log.records];
  let { next } = log;
  for (const draft of drafts) {
    const { severity, kind, subject, text, project, gathered } = draft;
    const record = {
      sequence: next,
      ...stamp,
      severity,
      kind,
      subject,
      text: clipped(text),
      ...(project && { project }),
    };
    next += 1;
    if (gathered === undefined) records.push(record);
    else records.push({ ...record, gathered: gather(records, record, gathered) });
  }
  return { next, records: withoutBusiest(records, eventsMax, sourceOf) };
}

/** Events without a project that a tenant can cause, most of them by logins and SCSI commands. */
const tenantKinds: ReadonlySet<string> = new Set<EventKind>([
  "volume_attached",
  "volume_moved",
  "initiator_name_shared",
  "unit_reset",
  "tasks_cleared",
  "reservations_preempted",
  "sanitize_begun",
  "sanitize_ended",
  "key_retired",
  "key_destroyed",
  "backup_given_up",
  "protection_ended",
  "host_fenced",
]);

/** Tenants can cause events at will. Once they fill half the log, the busiest loses its own. */
function sourceOf({ kind, project, by = "" }: EventRecord): string[] {
  if (project !== undefined) return ["tenants", `project ${project}`];
  if (kind.startsWith("mirror_") || by.startsWith("paired site ")) return ["tenants", "sites"];
  return tenantKinds.has(kind) ? ["tenants", "others"] : ["cluster"];
}

/** Removes an earlier, similar event from `records`, so that the new one can replace it. */
function gather(
  records: EventRecord[],
  record: EventRecord,
  { count, noun }: NonNullable<EventDraft["gathered"]>,
): NonNullable<EventRecord["gathered"]> {
  const like = gathererOf(records, record);
  if (like < 0) return { count, noun, sinceMs: record.clusterMs };
  const known = records[like]!.gathered!;
  records.splice(like, 1);
  return { count: known.count + count, noun, sinceMs: known.sinceMs };
}

/** The events with a sequence number above `since`, oldest first. */
export function eventsSince(log: EventLog, since: number): readonly EventRecord[] {
  return log.records.filter(({ sequence }) => sequence > since);
}

/** The event's full message. Merged events begin with their count, such as "17 map shards". */
export function eventText({ text, gathered }: EventRecord): string {
  if (gathered === undefined) return text;
  return `${counted(gathered.count, gathered.noun)} ${text}`;
}

function gathererOf(records: readonly EventRecord[], record: EventRecord): number {
  const from = Math.max(0, records.length - gatherAmongMax);
  return records.findIndex(
    (known, at) =>
      at >= from &&
      known.gathered !== undefined &&
      known.kind === record.kind &&
      known.subject === record.subject &&
      known.text === record.text &&
      record.clusterMs - known.gathered.sinceMs < gatherMs,
  );
}

function clipped(text: string): string {
  return text.length <= eventTextMax ? text : `${text.slice(0, eventTextMax - 3)}...`;
}
