import {
  type ClusterState,
  snapshotById,
  volumeByUuid,
} from "../../../brick/cluster/cluster-state.ts";
import { hasLostMap } from "../../../brick/cluster/losses.ts";
import {
  isSynchronous,
  type MirrorRecord,
  memberOf,
  uuidsOf,
} from "../../../brick/cluster/records/mirrors.ts";
import type { Command } from "../commands.ts";
import type { EventKind } from "../event-kinds.ts";
import type { EventDraft, Severity } from "../events.ts";
import { volumesText } from "../snapshots/event-rules-snapshots.ts";
import { lossSnapshotsMax, unfinishedCopies } from "./mirror-copies.ts";

type Change = readonly [kind: EventKind, severity: Severity, text: string];

/** Events about mirrors. Resyncs and bookmarks log none, or they would flood the log. */
export function mirrorEvents(
  before: ClusterState,
  after: ClusterState,
  command?: Command,
): EventDraft[] {
  if (before.mirrors === after.mirrors) return [];
  return Object.values({ ...before.mirrors, ...after.mirrors }).flatMap(({ id, name }) => {
    const [old, now] = [before.mirrors[id], after.mirrors[id]];
    if (old === now) return [];
    const changes: Change[] =
      now === undefined
        ? [["mirror_deleted", "info", "deleted; its complete volumes stay"]]
        : old === undefined
          ? [["mirror_created", "info", `created: ${shapeText(after, now)}`]]
          : changesOf(after, old, now, command);
    if (old !== undefined) changes.push(...copyChanges(before, after, old, now));
    const subject = `mirror ${name}`;
    return changes.map(([kind, severity, text]) => {
      return { kind, severity, subject, text: `${subject} ${text}` };
    });
  });
}

function copyChanges(
  before: ClusterState,
  after: ClusterState,
  old: MirrorRecord,
  now?: MirrorRecord,
): Change[] {
  const lost = old.members.filter(({ id, uuid }) => {
    const volume = volumeByUuid(after, uuid);
    return (
      now && now.role !== "primary" && !memberOf(now, id) && volume && hasLostMap(after, volume)
    );
  });
  const left = unfinishedCopies(old).filter((it) => !memberOf(now, it.id) && !lost.includes(it));
  const adopted = now?.members.filter(({ id, adoption }) => adoption && !memberOf(old, id)) ?? [];
  return [
    ...lost.map(({ uuid }): Change => {
      const text = `has lost a part of the map of ${volumesText(before, [uuid])}, and copies it anew; allow its hosts again, and then destroy ${volumesText(after, [uuid])}`;
      return ["mirror_copy_lost", "critical", text];
    }),
    ...left.map(({ uuid, adoption }): Change => {
      const fate = adoption ? "has its own data again" : "is deleted";
      return [
        "mirror_copy_removed",
        "warning",
        `never completed its copy of ${volumesText(before, [uuid])}, which ${fate}`,
      ];
    }),
    ...adopted.map(({ uuid }): Change => {
      return ["mirror_volume_adopted", "info", `adopts ${volumesText(before, [uuid])}`];
    }),
  ];
}

function changesOf(
  state: ClusterState,
  old: MirrorRecord,
  now: MirrorRecord,
  command?: Command,
): Change[] {
  const changes: Change[] = [];
  const chosen = ({ settings, members }: MirrorRecord) =>
    JSON.stringify([settings, members.map(({ uuid, isRemoteSync }) => [uuid, isRemoteSync])]);
  const isCopied = ({ members }: MirrorRecord) => members.every(({ isCopied }) => isCopied);
  // A secondary creates new volumes one by one, and each of them has an event of its own.
  if (chosen(old) !== chosen(now) && (now.role !== "secondary" || isCopied(now))) {
    changes.push(["mirror_changed", "info", `changed: ${shapeText(state, now)}`]);
  }
  if (isCopied(now) && !isCopied(old)) {
    changes.push(["mirror_copied", "info", "has all its volumes at both sites"]);
  }
  if (now.isSplitBrain && !old.isSplitBrain) {
    changes.push(["mirror_split_brain", "critical", "has had two primaries; demote one of them"]);
  }
  if (command?.type === "endResync" && command.hasLastCopy && !old.isConsistent) {
    const kept = snapshotById(state, old.recovery ?? "");
    const fate = kept
      ? `snapshot ${kept.name} keeps what this site had there`
      : `no further snapshot keeps what this site had there, as ${lossSnapshotsMax} are the limit`;
    changes.push(["mirror_data_marked", "critical", `may have lost data at its primary; ${fate}`]);
  }
  const dropped = uuidsOf(old).filter((uuid) => now.lostMembers?.some((it) => it.uuid === uuid));
  const lost = (command?.type === "followMirror" && command.loss?.uuids) || dropped;
  if (lost.length > 0) {
    const text = `goes on without ${volumesText(state, lost)}, as the primary has lost a part of the address map; the secondary keeps each complete copy`;
    changes.push(["mirror_volume_left", "critical", text]);
  }
  const goal =
    old.task === "failover" ? "primary" : old.task === "handOver" ? "secondary" : now.role;
  if (now.task === null && now.role !== goal) {
    const why = command?.type === "abandonFailover" && command.why;
    const text = `has given up a planned failover: ${why || "it was cancelled or could not end"}`;
    changes.push(["mirror_failover_abandoned", "warning", text]);
  }
  if (old.role !== now.role) {
    const isForced = old.task === "forcedFailover" && now.role === "primary";
    const how = isForced ? ", by a forced failover that may have lost writes" : "";
    const text = `is ${now.role} at this site now, in term ${now.term}${how}`;
    changes.push(["mirror_role_changed", isForced ? "warning" : "info", text]);
  } else if (old.isProtected !== now.isProtected && isSynchronous(now.settings.mode)) {
    changes.push(
      now.isProtected
        ? ["mirror_protected", "info", "is protected"]
        : ["mirror_unprotected", "warning", "is unprotected: hosts are answered without it"],
    );
  }
  return changes;
}

function shapeText(state: ClusterState, mirror: MirrorRecord): string {
  const way = `${mirror.role === "secondary" ? "from" : "to"} site ${state.sites[mirror.site]?.name}`;
  const volumes = mirror.members.length === 0 ? "" : `${volumesText(state, uuidsOf(mirror))} `;
  return `${volumes}${way}, in mode ${mirror.settings.mode}`;
}
