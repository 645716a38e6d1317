import type { Command } from "../commands.ts";
import { eventsOf } from "../event-rules.ts";
import { emptyEventLog, eventText, withEvents } from "../events.ts";
import type { TestCluster } from "./test-cluster.ts";

/** Applies a command, and returns the events that it logs as "kind/severity: text". */
export function said(cluster: TestCluster, command: Command): string[] {
  const before = cluster.state;
  cluster.ok(command);
  const drafts = eventsOf(before, cluster.state, command);
  const stamp = { clusterMs: cluster.state.clusterTimeMs, wallMs: 0 };
  return withEvents(emptyEventLog, drafts, stamp).records.map(
    (record) => `${record.kind}/${record.severity}: ${eventText(record)}`,
  );
}
