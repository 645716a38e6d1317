import { isDeepStrictEqual } from "node:util";
import {
  type ClusterState,
  keptVolume,
  type VolumeRecord,
  volumeByUuid,
} from "../../../brick/cluster/cluster-state.ts";
import { repositoryById } from "../../../brick/cluster/records/backups.ts";
import type { MirrorRecord } from "../../../brick/cluster/records/mirrors.ts";
import { secretOf } from "../../../brick/cluster/records/secret-record.ts";
import { selectorText } from "../../../brick/cluster/records/selectors.ts";
import { decodeRecoveryPoints } from "../../../brick/cluster/recovery-points.ts";
import { initiatorNameOf } from "../../../brick/logical-unit/iscsi-name.ts";
import { durationText } from "../../../brick/metrics/duration-text.ts";
import { exactSizeText } from "../../../brick/metrics/size-text.ts";
import { counted, isAre, listText } from "../counted-text.ts";
import { revokedBetween, withoutOldSecretCredentials } from "../hosts/credential-commands.ts";
import { seenBy } from "../projects/project-scope.ts";
import { selectorSchedulesOf } from "../schedules/coverage.ts";
import { ruleText, schedulesOf } from "../schedules/schedules.ts";
import { volumesText } from "../snapshots/event-rules-snapshots.ts";

/**
 * What a change deletes or replaces. As with the safeguards (safeguards.ts), no command has to say
 * so: the states before and after it are compared. A dry run shows the result to its caller.
 */

type Loss = string | false | undefined;
type Comparison = (before: ClusterState, after: ClusterState) => Loss[];

/** One sentence for each thing that `after` lacks. A project is told only of what it can see. */
export function lossesBetween(before: ClusterState, after: ClusterState, project?: string) {
  const [old, now] = [ownedBy(before, project), ownedBy(after, project)];
  const losses = comparisons.flatMap((compare) => compare(old, now));
  return [...new Set(losses.filter((loss) => typeof loss === "string"))];
}

/** A project sees others' schedules only while they select its volumes, and cannot change them. */
function ownedBy(state: ClusterState, project?: string): ClusterState {
  if (project === undefined) return state;
  const own = selectorSchedulesOf(state).filter(({ selector }) => selector.project === project);
  return { ...seenBy(state, project), selectorSchedules: own };
}

/** Compares the rows of a table that have changed. `now` is undefined if the row is gone. */
function rows<Row>(
  tableOf: (state: ClusterState) => Iterable<readonly [key: string, row: Row]>,
  lossesOf: (old: Row, now: Row | undefined, before: ClusterState, after: ClusterState) => Loss[],
): Comparison {
  return (before, after) => {
    const left = new Map(tableOf(after));
    return [...tableOf(before)].flatMap(([key, old]) =>
      isDeepStrictEqual(old, left.get(key)) ? [] : lossesOf(old, left.get(key), before, after),
    );
  };
}

const comparisons: readonly Comparison[] = [
  rows(
    ({ volumes, deleted }) =>
      [volumes, deleted].flatMap(Object.values<VolumeRecord>).map((it) => [it.uuid, it] as const),
    volumeLosses,
  ),
  sessionLosses,
  snapshotLosses,
  journalLosses,
  rows(schedulesIn, (old, now) => [
    `${old.name} (${old.rule}) is ${now ? `replaced by ${now.rule}` : "removed"}`,
  ]),
  rows(
    ({ repositories }) => Object.entries(repositories),
    ({ name, address, sealed }, now) => [
      !now && `repository ${name} is forgotten, and only its recovery file opens ${address}`,
      now && now.address !== address && `repository ${name} no longer uses ${address}`,
      now && now.sealed !== sealed && `the credentials of repository ${name} are replaced`,
    ],
  ),
  rows(
    ({ backupRuns }) => Object.entries(backupRuns),
    ({ uuids, repository }, now, before) => [
      !now &&
        `the running backup of ${volumesText(before, uuids)} to ${repositoryById(before, repository)?.name} is cancelled`,
    ],
  ),
  rows(({ mirrors }) => Object.entries(mirrors), mirrorLosses),
  rows(
    ({ sites }) => Object.entries(sites),
    ({ name, offers = {} }, now, before) => [
      !now && `the pairing with site ${name} ends`,
      ...Object.keys(now?.offers ?? {})
        .filter((uuid) => !Object.hasOwn(offers, uuid))
        .map((uuid) => `site ${name} may read and overwrite ${volumesText(before, [uuid])}`),
    ],
  ),
  rows(
    ({ initiators }) => Object.entries(initiators),
    ({ name, chap }, now) => [
      !now && `host ${name} is removed${chap ? ", with its CHAP secret" : ""}`,
      now && !isDeepStrictEqual(now.chap, chap) && `the credentials of host ${name} are replaced`,
    ],
  ),
  rows(
    ({ accounts }) => Object.entries(accounts.users).map(([name, it]) => [name, { ...it, name }]),
    ({ name, role, password }, now) => [
      !now && `user ${name} is removed`,
      now && now.role !== role && `user ${name} no longer has the role ${role}`,
      now && now.password !== password && `the password of user ${name} is replaced`,
    ],
  ),
  rows(
    ({ accounts }) => Object.entries(accounts.sessions),
    ({ user, from }, now) => [!now && `user ${user} is signed out at ${from}`],
  ),
  (before, after) => revokedBetween(before, after).map((name) => `${name} is revoked`),
  rows(
    ({ projects }) => Object.entries(projects),
    ({ name }, now) => [!now && `project ${name} is deleted`],
  ),
  rows(
    ({ receivers = [] }) => receivers.map((it) => [it.id, it] as const),
    ({ name }, now) => [!now && `receiver ${name} is removed, with its secret`],
  ),
  rows(
    ({ bricks }) => Object.entries(bricks),
    ({ number, status }, now) => [
      status !== "removed" &&
        (now?.status ?? "removed") === "removed" &&
        `brick ${number} is removed for good, and the cluster no longer uses its data`,
    ],
  ),
  clusterLosses,
];

function volumeLosses(
  old: VolumeRecord,
  now: VolumeRecord | undefined,
  before: ClusterState,
  after: ClusterState,
): Loss[] {
  const volume = `volume ${old.name}`;
  const sized = `${volume} (${exactSizeText(old.sizeBytes)})`;
  const wasLive = volumeByUuid(before, old.uuid) !== undefined;
  if (now === undefined) return [`${wasLive ? "" : "deleted "}${sized} is destroyed for good`];
  const deleted = after.deleted[old.uuid];
  if (deleted !== undefined) {
    const forText = durationText(deleted.expiresMs - deleted.deletedMs);
    return [wasLive && `${sized} is deleted, and can be restored for ${forText}`];
  }
  const isRolledBack = now.branch !== old.branch;
  const grants = Object.entries(old.access).map(([host, { id, lun }]) => {
    const grant = now.access[host];
    if (grant === undefined) return `host ${host} loses its access to ${volume}`;
    const isSame = grant.id === id && grant.lun === (lun ?? grant.lun);
    return !isSame && `the access of host ${host} to ${volume} is replaced`;
  });
  return [
    isRolledBack && `the content of ${volume} is replaced by ${originText(before, now)}`,
    now.sizeBytes < old.sizeBytes &&
      `${volume} loses ${isRolledBack ? "its space" : "all data"} beyond ${exactSizeText(now.sizeBytes)}`,
    now.restore?.isLossAccepted &&
      !old.restore?.isLossAccepted &&
      `${volume} goes without the damaged parts of its backup`,
    old.open && !now.open && `hosts that are not named lose their access to ${volume}`,
    ...grants,
    ...Object.entries(old.labels ?? {}).map(
      ([key, value]) => now.labels?.[key] !== value && `${volume} loses the label ${key}=${value}`,
    ),
  ];
}

/** Names the snapshot or recovery point to which the volume has been rolled back. */
function originText(before: ClusterState, { uuid, origins: [origin] }: VolumeRecord): string {
  const isOrigin = (point?: { branch: number; generation: number }) =>
    point !== undefined &&
    point.branch === origin?.branch &&
    point.generation === origin.generation;
  const snapshot = before.snapshots.find(({ volumes }) => isOrigin(volumes[uuid]));
  if (snapshot !== undefined) {
    const takenMs = snapshot.volumes[uuid]!.takenMs ?? snapshot.takenMs;
    return `snapshot ${snapshot.name} of ${timeText(takenMs)}`;
  }
  const point = recoveryPointsOf(before, uuid).find(isOrigin);
  return point ? `the recovery point of ${timeText(1000 * point.wallS)}` : "an earlier state";
}

function recoveryPointsOf({ journals }: ClusterState, uuid: string) {
  return (journals[uuid]?.lines ?? []).flatMap(({ branch, recoveryPoints }) =>
    decodeRecoveryPoints(recoveryPoints).map((point) => ({ ...point, branch })),
  );
}

function sessionLosses(before: ClusterState, after: ClusterState): Loss[] {
  const known = new Set(before.orphans);
  return after.orphans
    .filter((orphan) => !known.has(orphan))
    .map(
      (it) => `host ${initiatorNameOf(it.initiatorPort)} loses volume ${it.volume} while in use`,
    );
}

function snapshotLosses(before: ClusterState, after: ClusterState): Loss[] {
  const left = new Map(after.snapshots.map(({ id, volumes }) => [id, volumes]));
  const gone = before.snapshots.flatMap(({ id, name, volumes }) => {
    const uuids = Object.keys(volumes).filter((uuid) => left.get(id)?.[uuid] === undefined);
    return uuids.length === 0 ? [] : { name, volumes: volumesText(before, uuids) };
  });
  return [...Map.groupBy(gone, ({ volumes }) => volumes)].map(([volumes, { length }]) => {
    const names = listText(gone.flatMap((one) => (one.volumes === volumes ? one.name : [])));
    return `${counted(length, "snapshot")} of ${volumes} ${isAre(length)} deleted: ${names}`;
  });
}

function journalLosses(before: ClusterState, after: ClusterState): Loss[] {
  return Object.entries(before.journals).map(([uuid, old]) => {
    const now = after.journals[uuid];
    // A journal that is turned off keeps its recovery points for a grace period.
    const isEnding = old.windowMs > 0 && now?.windowMs === 0;
    if (now?.lines === old.lines && !isEnding) return false;
    const lasting = isEnding ? [] : recoveryPointsOf(after, uuid);
    const left = new Set(lasting.map(({ generation }) => generation));
    const gone = recoveryPointsOf(before, uuid).filter(({ generation }) => !left.has(generation));
    if (gone.length === 0) return false;
    const what = `${counted(gone.length, "recovery point")} of ${volumesText(before, [uuid])}`;
    const when = isEnding ? " after the grace period" : "";
    return `${what} ${isAre(gone.length)} deleted${when}, back to ${timeText(1000 * gone[0]!.wallS)}`;
  });
}

/** Each schedule, or each volume's part in one, as the texts that name it and its rule. */
function schedulesIn(state: ClusterState) {
  return schedulesOf(state).flatMap((schedule) => {
    const { backup } = schedule;
    const place = backup ? ` to ${repositoryById(state, backup.repository)?.name}` : "";
    const parts = schedule.selector
      ? [[schedule.id, selectorText(schedule.selector)]]
      : schedule.uuids.map((uuid) => [uuid, `volume ${keptVolume(state, uuid)?.name}`]);
    return parts.map(([key, volumes]) => {
      const name = `the ${backup ? "backup" : "snapshot"} schedule of ${volumes}${place}`;
      return [`${key} ${backup?.repository}`, { name, rule: ruleText(schedule) }] as const;
    });
  });
}

/** Much of what is asked of a mirror becomes its `task`, and is carried out after the answer. */
function mirrorLosses(old: MirrorRecord, now: MirrorRecord | undefined, before: ClusterState) {
  const mirror = `mirror ${old.name}`;
  const task = now === undefined ? "delete" : now.task !== old.task && now.task;
  const there = `site ${before.sites[old.site]?.name}`;
  const synced = old.syncedMs === 0 ? "" : ` after ${timeText(old.syncedMs)}`;
  const leaving = old.members.filter(({ id }) => !now?.members.some((kept) => kept.id === id));
  const uncopied = (task === "delete" ? old.members : leaving).filter(({ isCopied }) => !isCopied);
  const namesOf = (members: MirrorRecord["members"]) =>
    volumesText(
      before,
      members.map(({ uuid }) => uuid),
    );
  return [
    task === "delete" && `${mirror} is deleted`,
    uncopied.length > 0 && `the secondary removes its incomplete copy of ${namesOf(uncopied)}`,
    task === "failover" && `${there} stops serving ${namesOf(old.members)}`,
    task === "forcedFailover" && `${mirror} may lose what hosts wrote at ${there}${synced}`,
    task === "demote" &&
      `this site stops serving ${namesOf(old.members)}, and the data of ${there} replace its own`,
  ];
}

function clusterLosses(before: ClusterState, after: ClusterState): Loss[] {
  const { rotation } = secretOf(after);
  const isRotated = rotation !== null && secretOf(before).rotation === null;
  // Credentials end when the new secret comes into force, which is after the answer.
  const rotated = isRotated ? withoutOldSecretCredentials(after, !!rotation.revokesTokens) : after;
  const hasAdmin = ({ accounts }: ClusterState) =>
    Object.values(accounts.users).some(({ role }) => role === "admin");
  const isReplaced = (member: "discoveryChap" | "certificate") =>
    before[member] !== null && !isDeepStrictEqual(before[member], after[member]);
  return [
    hasAdmin(before) && !hasAdmin(after) && "no user is an admin until `endisk login` adds one",
    isRotated &&
      "the cluster's secret and recovery key are replaced, and copies of them stop working",
    ...revokedBetween(after, rotated).map((name) => `${name} is revoked`),
    isReplaced("discoveryChap") &&
      `the credentials for discovery are ${after.discoveryChap ? "replaced" : "removed"}`,
    isReplaced("certificate") && "the certificate is replaced, and clients must trust the new one",
    after.level > before.level && `builds below feature level ${after.level} can never run again`,
  ];
}

function timeText(wallMs: number): string {
  return `${new Date(wallMs).toISOString().slice(0, 19)}Z`;
}
