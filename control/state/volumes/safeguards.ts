import {
  type ClusterState,
  keptVolumes,
  type VolumeRecord,
  volumeByUuid,
  volumeNamed,
  volumesIn,
} from "../../../brick/cluster/cluster-state.ts";
import { repositoryById } from "../../../brick/cluster/records/backups.ts";
import { isSynchronous, mirrorOf, uuidsOf } from "../../../brick/cluster/records/mirrors.ts";
import { counted } from "../counted-text.ts";
import type { EventDraft } from "../events.ts";
import { schedulesCovering, selectedVolumes, selectorSchedulesOf } from "../schedules/coverage.ts";

/**
 * Many commands can end a volume's protection, some only as a side effect. None of them has to say
 * so: the safeguards before and after every command are compared here, and each loss is an event.
 * The caller gets those events as warnings (`Admin.withWarnings`), and the status shows them.
 */

/** The most volumes that one command's events name, so that they do not flush the log. */
const namedMax = 16;

/** What protects the volume's data. Each text completes "the volume has". */
export function safeguardsOf(state: ClusterState, volume: VolumeRecord): string[] {
  const { uuid, copies } = volume;
  const mirror = mirrorOf(state, uuid);
  const isMirrored = mirror !== undefined && mirror.task !== "delete";
  const place = ({ repository }: { repository: string }) =>
    `in repository ${repositoryById(state, repository)?.name}`;
  const { backups, snapshots } = schedulesCovering(state, volume);
  const losses = Array.from({ length: copies - 1 }, (_, at) => counted(at + 1, "brick"));
  return [
    isMirrored && "a mirror",
    isMirrored && isSynchronous(mirror.settings.mode) && "synchronous mirroring",
    ...new Set(backups.map((one) => `scheduled backups ${place(one)}`)),
    ...backupsOf(state, uuid).map((one) => `a backup ${place(one)}`),
    snapshots.length > 0 && "scheduled snapshots",
    (state.journals[uuid]?.windowMs ?? 0) > 0 && "a journal",
    ...losses.map((bricks) => `redundancy for the loss of ${bricks}`),
    volume.pin !== undefined && "a pinned copy",
    volume.keyDomain !== undefined && "encryption",
  ].filter((text) => text !== false);
}

/** Cached for each immutable table, because one command can touch every volume. */
const backupsByUuid = new WeakMap<object, Map<string, ClusterState["backedUp"]>>();

function backupsOf({ backedUp }: ClusterState, uuid: string) {
  const byUuid = backupsByUuid.get(backedUp) ?? Map.groupBy(backedUp, (backup) => backup.uuid);
  backupsByUuid.set(backedUp, byUuid);
  return byUuid.get(uuid) ?? [];
}

/** The safeguards of `earlier` that `volume`, which has taken its name, lacks. */
export function leftBehind(state: ClusterState, earlier: VolumeRecord, volume: VolumeRecord) {
  // A name that another project takes is a coincidence.
  if ((volume.project ?? earlier.project) !== earlier.project) return [];
  return missing(safeguardsOf(state, earlier), safeguardsOf(state, volume));
}

/** An event for each safeguard that a volume, or the name of a volume, has lost. */
export function safeguardEvents(before: ClusterState, after: ClusterState): EventDraft[] {
  const byVolume = touchedVolumes(before, after)
    .map((volume) =>
      lossesOf(before, after, volume).map((loss) => {
        const subject = `volume ${volume.name}`;
        return { subject, text: `${subject} no longer has ${loss}`, project: volume.project };
      }),
    )
    .filter((events) => events.length > 0);
  const more = byVolume.length - namedMax;
  const rest = { subject: "cluster", text: `${counted(more, "more volume")} lost protection` };
  return [...byVolume.slice(0, namedMax).flat(), ...(more > 0 ? [rest] : [])].map((event) => {
    return { severity: "warning", kind: "protection_ended", ...event };
  });
}

/** The safeguard that the text of such an event names. */
export function safeguardIn(text: string): string | undefined {
  return / no longer has ([^:]+)/.exec(text)?.[1];
}

/** The text for the accounts of a project, which do not see repositories. */
export function withoutRepositories(text: string): string {
  return text.replaceAll(/ in repository [a-z0-9.-]+/g, " in a repository");
}

function lossesOf(before: ClusterState, after: ClusterState, volume: VolumeRecord): string[] {
  const { uuid, name } = volume;
  const old = volumeByUuid(before, uuid);
  if (old?.name === name) return missing(safeguardsOf(before, old), safeguardsOf(after, volume));
  const earlier = keptVolumes(after).filter(
    (other) => (after.deleted[other.uuid] ? other.name : other.formerName) === name,
  );
  const losses = earlier.flatMap((other) => {
    const fate = volumeByUuid(after, other.uuid) ? `called ${other.name}` : "deleted";
    const why = `that stayed with the earlier volume of this name, which is ${fate} now`;
    return leftBehind(after, other, volume).map((lost) => [lost, `${lost}: ${why}`] as const);
  });
  return [...new Map(losses).values()];
}

/** The live volumes that are named by a record which has changed. Most commands have none. */
function touchedVolumes(before: ClusterState, after: ClusterState): VolumeRecord[] {
  const changed = <Row>(tableOf: (state: ClusterState) => Record<number, Row>): Row[] => {
    const [old, now] = [tableOf(before), tableOf(after)];
    return old === now ? [] : missing(Object.values(old), Object.values(now));
  };
  const volumes = before.volumes === after.volumes ? [] : volumesIn(after.volumes);
  const journals = before.journals === after.journals ? [] : Object.keys(before.journals);
  const selectors = changed((state) => selectorSchedulesOf(state).map(({ selector }) => selector));
  const uuids = new Set([
    ...selectors.flatMap((selector) => selectedVolumes(before, selector)).map(({ uuid }) => uuid),
    ...volumes.filter((one) => volumeNamed(before, one.name) !== one).map(({ uuid }) => uuid),
    ...journals.filter((uuid) => !after.journals[uuid]?.windowMs),
    ...changed((state) => state.mirrors).flatMap(uuidsOf),
    ...changed((state) => state.schedules).flatMap(({ uuids }) => uuids),
    ...changed((state) => state.backupSchedules).flatMap(({ uuids }) => uuids),
    ...changed((state) => state.backedUp).map(({ uuid }) => uuid),
  ]);
  return [...uuids].flatMap((uuid) => volumeByUuid(after, uuid) ?? []);
}

function missing<Item>(had: readonly Item[], has: readonly Item[]): Item[] {
  const kept = new Set(has);
  return had.filter((item) => !kept.has(item));
}
