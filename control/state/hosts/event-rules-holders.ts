import { type ClusterState, volumeByUuid } from "../../../brick/cluster/cluster-state.ts";
import { initiatorNameOf } from "../../../brick/logical-unit/iscsi-name.ts";
import { listText } from "../counted-text.ts";
import type { EventDraft } from "../events.ts";

/** A host learns only that its login fails, so the operator is told why, and how to let it in. */
export function fenceEvents(before: ClusterState, after: ClusterState): EventDraft[] {
  if (before.orphans === after.orphans) return [];
  const old = new Set(before.orphans);
  // A host with a grant's own secret gets a new one with its next grant.
  const added = after.orphans.filter(
    (orphan) => !old.has(orphan) && orphan.expiresMs === undefined && orphan.grant === undefined,
  );
  return [...Map.groupBy(added, ({ uuid }) => uuid)].map(([uuid, orphans]) => {
    const hosts = [...new Set(orphans.map(({ initiatorPort }) => initiatorNameOf(initiatorPort)))];
    const { volume: name, project } = orphans[0]!;
    const where = orphans.some(({ isFenced }) => isFenced)
      ? `volume ${volumeByUuid(after, uuid)?.name ?? name}`
      : `a new volume ${name}`;
    const forget = `endisk volume forget-host ${name} ${hosts.length === 1 ? hosts[0] : "HOST"}`;
    const text = `the old sessions of ${listText(hosts)} cannot log in to ${where}; once they have stopped, run \`${forget}\``;
    return { severity: "warning", kind: "host_fenced", subject: `volume ${name}`, text, project };
  });
}
