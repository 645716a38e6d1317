import type { ClusterState } from "../../../brick/cluster/cluster-state.ts";
import { isRotating, secretOf } from "../../../brick/cluster/records/secret-record.ts";
import type { Command } from "../commands.ts";
import { bricksText } from "../counted-text.ts";
import type { EventKind } from "../event-kinds.ts";
import type { EventDraft } from "../events.ts";

/** Events about the rotation of the cluster's secret. */
export function secretEvents(
  before: ClusterState,
  after: ClusterState,
  command: Command,
): EventDraft[] {
  const [old, record] = [secretOf(before), secretOf(after)];
  const events: EventDraft[] = [];
  const note = (kind: EventKind, text: string, subject = "cluster") => {
    events.push({ severity: "info", kind, subject, text });
  };
  if (command.type === "beginRotation") {
    const { without } = record.rotation!;
    const but = without.length === 0 ? "" : `, without ${bricksText(without)}`;
    note("rotation_begun", `a rotation of the cluster's secret has begun${but}`);
  }
  if (command.type === "confirmSecret" && old.leftOut.includes(command.number)) {
    const subject = `brick ${command.number}`;
    note("secret_copied", `${subject} has returned with the new cluster secret`, subject);
  }
  if (isRotating(old) && !isRotating(record)) {
    note("secret_rotated", "the cluster has a new secret, and accepts the old one nowhere");
  }
  return events;
}
