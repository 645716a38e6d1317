import { assert } from "../../../brick/assert.ts";
import {
  type ClusterState,
  keptVolume,
  keptVolumes,
  replicasOf,
  snapshotById,
  volumeByUuid,
} from "../../../brick/cluster/cluster-state.ts";
import { type Made, own, tokenNamed } from "../../../brick/cluster/records/accounts.ts";
import { repositoryById } from "../../../brick/cluster/records/backups.ts";
import { uuidsOf } from "../../../brick/cluster/records/mirrors.ts";
import type { Owned } from "../../../brick/cluster/records/projects.ts";

/**
 * The tables of the cluster state refer to each other by names and ids. A command that deletes a
 * record must see to all that name it, and each new table can be forgotten there. So tests check
 * the references after each command. Bricks do not, because it takes time for every record.
 */

const { keys, values, entries } = Object;
const ofVolumes = ["volumes", "deleted", "destroyed"] as const;

/** Each check, with the tables whose change can break it. */
const checks: [(state: ClusterState) => void, (keyof ClusterState)[]][] = [
  [checkShards, ["shards"]],
  [checkBricks, ["bricks", "projects", "gc"]],
  [checkVolumes, [...ofVolumes, "attachments", "units", "initiators", "projects", "repositories"]],
  [
    checkHistory,
    [...ofVolumes, "snapshots", "pendingSnapshots", "journals", "schedules", "flattenings"],
  ],
  [
    checkBackups,
    [...ofVolumes, "repositories", "backupSchedules", "backupRuns", "backedUp", "backupsGivenUp"],
  ],
  [checkHolders, ["volumes", "holders"]],
  [checkSelectors, ["selectorSchedules", "projects", "repositories"]],
  [checkMirrors, ["volumes", "mirrors", "sites", "snapshots"]],
  [
    checkAccounts,
    ["accounts", "projects", "initiators", "joinTokens", "siteTokens", "attachTokens"],
  ],
];

/** Throws if a reference dangles or is ambiguous. Tables shared with `before` count as checked. */
export function checkState(state: ClusterState, before?: ClusterState): void {
  for (const [check, tables] of checks) {
    if (tables.some((table) => state[table] !== before?.[table])) check(state);
  }
}

function each<Item>(rule: string, items: readonly Item[], holds: (item: Item) => unknown): void {
  for (const item of items)
    if (!holds(item)) assert(false, `${rule}, but: ${JSON.stringify(item)}`);
}

function distinct(rule: string, items: readonly (string | number)[]): void {
  const seen = new Set();
  each(rule, items, (item) => !seen.has(item) && seen.add(item));
}

/** Tells whether a volume is in use, or can be undeleted. */
function existsIn(state: ClusterState) {
  return (uuid: string) => volumeByUuid(state, uuid) ?? state.deleted[uuid];
}

function checkShards({ shards, brickNumberNext }: ClusterState): void {
  each("a primary is a member", shards, (it) => it.members.includes(it.primary));
  each("earlier views ascend", shards, ({ chain, view }) =>
    chain.every((earlier, at) => earlier.view < (chain[at + 1]?.view ?? view)),
  );
  each("replicas are distinct bricks", shards.map(replicasOf), (bricks) =>
    bricks.every((brick, at) => brick < brickNumberNext && bricks.indexOf(brick) === at),
  );
}

function checkBricks({ bricks, brickNumberNext, projects, gc }: ClusterState): void {
  each("a brick is filed under its number", entries(bricks), ([key, it]) => +key === it.number);
  const contributed = values(projects).flatMap((project) => [...new Set(project.bricks)]);
  distinct("one project contributes a brick", contributed);
  const numbers = [...keys(bricks), ...keys(gc.steady), ...contributed];
  each("a brick's number was issued", numbers, (number) => +number < brickNumberNext);
}

function checkVolumes(state: ClusterState): void {
  const { volumes, deleted, destroyed, attachments, projects } = state;
  const all = keptVolumes(state);
  each("a volume is filed under its name", entries(volumes), ([key, it]) => key === it.name);
  const gone = entries({ ...deleted, ...destroyed });
  each("a deleted volume is filed under its uuid", gone, ([key, it]) => key === it.uuid);
  for (const field of ["uuid", "wwn", "branch"] as const) {
    distinct(
      `no volumes share a ${field}`,
      all.map((volume) => volume[field]),
    );
  }
  each("a volume's shards exist", all, (it) => it.shards.every((shard) => state.shards[shard]));
  const shardsOf = new Map(all.map(({ family, shards }) => [family, shards.join()]));
  each("clones share their shards", all, (it) => shardsOf.get(it.family) === it.shards.join());
  each("a volume's key was issued", all, (it) => (it.keyDomain ?? 0) < state.keyDomainNext);
  each("a volume's project exists", all, ({ project }) => !project || own(projects, project));
  const restores = values({ ...volumes, ...deleted }).flatMap(({ restore }) => restore ?? []);
  each("a restore's repository exists", restores, (it) => repositoryById(state, it.repository));
  const grants = all.flatMap(({ access }) => entries(access));
  each(
    "a grant has a host or a secret",
    grants,
    ([host, it]) => it.secret ?? state.initiators[host],
  );
  const luns = values(volumes).flatMap(({ access }) =>
    entries(access).flatMap(([host, { lun }]) => (lun === null ? [] : `${host} ${lun}`)),
  );
  distinct("a host's LUN is one volume", luns);
  each("an attached volume is in use", keys(attachments), (uuid) => volumeByUuid(state, uuid));
  const epochs = values(attachments).map(({ epoch }) => epoch);
  distinct("no attachments share an epoch", epochs);
  each("an attachment's epoch was issued", epochs, (epoch) => epoch < state.attachmentEpochNext);
  each("a unit's volume exists", keys(state.units), existsIn(state));
}

function checkHolders(state: ClusterState): void {
  const { holders = [] } = state;
  each("a held volume is in use", holders, ({ uuid }) => volumeByUuid(state, uuid));
  const keys = holders.map(({ uuid, port, brick }) => `${uuid} ${port} ${brick}`);
  distinct("a port holds a volume once at each portal", keys);
}

function checkHistory(state: ClusterState): void {
  const { journals, flattenings = [], destroyed = {} } = state;
  const snapshots = [...state.snapshots, ...values(state.pendingSnapshots)];
  distinct(
    "no snapshots share an id",
    snapshots.map(({ id }) => id),
  );
  each("a snapshot has a volume", snapshots, ({ volumes }) => keys(volumes).length > 0);
  const parts = snapshots.flatMap(({ volumes }) => entries(volumes));
  each("a snapshot's volume is kept", parts, ([uuid]) => keptVolume(state, uuid));
  each("no write changes a snapshot", parts, ([uuid, { branch, generation }]) => {
    const volume = keptVolume(state, uuid)!;
    return branch !== volume.branch || generation <= volume.generation;
  });
  const held = new Set(parts.map(([uuid]) => uuid));
  each("a destroyed volume has a snapshot", keys(destroyed), (uuid) => held.has(uuid));
  const scheduled = state.schedules.flatMap(({ uuids }) => uuids);
  distinct("a volume has one schedule", scheduled);
  each("a schedule's volume exists", scheduled, existsIn(state));
  each("a journal's volume exists", keys(journals), existsIn(state));
  const lines = values(journals).flatMap((journal) => journal.lines);
  const readers = [...keptVolumes(state), ...parts.map(([, it]) => it), ...lines, ...flattenings];
  each("a branch was issued, and is not its own origin", readers, ({ branch, origins }) => {
    const isOther = (origin: { branch: number }) =>
      origin.branch !== branch && origin.branch < state.branchNext;
    return branch < state.branchNext && origins.every(isOther);
  });
}

function checkBackups(state: ClusterState): void {
  const { backupSchedules, backupRuns, backedUp, backupsGivenUp = [] } = state;
  const tables = { backupSchedules, backupRuns: values(backupRuns), backedUp, backupsGivenUp };
  for (const [table, records] of entries(tables)) {
    const pairs = records.flatMap((it) =>
      ("uuids" in it ? it.uuids : [it.uuid]).map((uuid) => [uuid, it.repository] as const),
    );
    each(`a volume of ${table} exists`, pairs, ([uuid]) => existsIn(state)(uuid));
    each(`a repository of ${table} exists`, pairs, ([, id]) => repositoryById(state, id));
    distinct(`${table} has a volume once for each repository`, pairs.map(String));
  }
}

function checkSelectors(state: ClusterState): void {
  const { selectorSchedules: all = [], projects } = state;
  const names = all.flatMap(({ selector }) => selector.project ?? []);
  each("a selector's project exists", names, (name) => own(projects, name));
  const ids = all.flatMap(({ backup }) => backup?.repository ?? []);
  each("a selector's repository exists", ids, (id) => repositoryById(state, id));
  const pairs = all.map(({ id, backup }) => `${id} ${backup?.repository}`);
  distinct("a selector has one schedule for each repository", pairs);
}

function checkMirrors(state: ClusterState): void {
  const mirrors = values(state.mirrors);
  each("a mirror's site is paired", mirrors, ({ site }) => state.sites[site]);
  distinct("a volume is in one mirror", mirrors.flatMap(uuidsOf));
  each("a mirror's volume is in use", mirrors.flatMap(uuidsOf), (it) => volumeByUuid(state, it));
  const used = mirrors.flatMap(({ snapshot, recovery }) => [snapshot, recovery]);
  each("a mirror's snapshot exists", used, (id) => id === null || snapshotById(state, id));
}

function checkAccounts(state: ClusterState): void {
  const { accounts, projects, initiators, joinTokens, siteTokens, attachTokens } = state;
  const { users, sessions, tokens, links } = accounts;
  const signIns = [...values(sessions), ...values(links)];
  each("the user of a session or link exists", signIns, ({ user }) => !user || own(users, user));
  const owned = [users, tokens, links, initiators, attachTokens].flatMap(values<Owned>);
  each("an owning project exists", owned, ({ project }) => !project || own(projects, project));
  const made = [tokens, links, joinTokens, siteTokens, attachTokens].flatMap(values<Made>);
  const makers = made.flatMap(({ maker }) => maker ?? []);
  each("a credential's maker exists", makers, ({ kind, name }) =>
    kind === "user" ? own(users, name) : tokenNamed(accounts, name),
  );
}
