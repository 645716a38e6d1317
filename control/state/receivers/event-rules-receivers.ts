import type { ClusterState } from "../../../brick/cluster/cluster-state.ts";
import type { EventKind } from "../event-kinds.ts";
import type { EventDraft, Severity } from "../events.ts";

/** Events about the receivers of notifications. A delivered message makes none. */
export function receiverEvents(before: ClusterState, after: ClusterState): EventDraft[] {
  if (before.receivers === after.receivers) return [];
  const [old, now] = [before, after].map(({ receivers = [] }) => {
    return new Map(receivers.map((receiver) => [receiver.name, receiver]));
  });
  return [...new Map([...old!, ...now!]).values()].flatMap(({ name, kind, failure }) => {
    const subject = `receiver ${name}`;
    const event = (kind: EventKind, text: string, severity: Severity = "info"): EventDraft[] => [
      { severity, kind, subject, text: `${subject} ${text}` },
    ];
    if (!old!.has(name)) return event("receiver_added", `(${kind}) was added`);
    if (!now!.has(name)) return event("receiver_removed", "was removed");
    if ((failure === undefined) === (old!.get(name)!.failure === undefined)) return [];
    if (failure === undefined) return event("receiver_reached", "gets its notifications again");
    return event("receiver_failing", `gets no notifications: ${failure.why}`, "warning");
  });
}
