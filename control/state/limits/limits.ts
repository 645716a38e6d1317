import { assert } from "../../../brick/assert.ts";
import {
  type ClusterState,
  volumeByUuid,
  volumesIn,
} from "../../../brick/cluster/cluster-state.ts";
import { sizeText } from "../../../brick/metrics/size-text.ts";
import { backedUpBytesMax } from "../../../brick/sizes.ts";
import { raftLimits } from "../../raft/raft-limits.ts";
import { payers, type TableName, tallyOf, type Usage, usageOf } from "./usage.ts";

/**
 * Every limit that a cluster can grow into. shares.ts enforces `limits`, `endisk status` warns
 * before one is reached, and docs/reference/limits.md lists them.
 */

export interface Limit {
  /** What is counted, as messages and the reference name it. */
  readonly what: string;
  readonly max: number;
  usage(state: ClusterState): Usage;
  /** How to get below the limit. */
  readonly advice: string;
  /** The quota of a project that raises its share. */
  readonly quota?: "volumesMax" | "snapshotsMax";
  /** Formats an amount that is no count. */
  readonly text?: (amount: number) => string;
}

function limit(what: string, max: number, usage: Limit["usage"], advice = "remove some"): Limit {
  return { what, max, usage, advice };
}

const recordsIn =
  (...tables: TableName[]) =>
  (state: ClusterState) =>
    usageOf(state, "records", tables);
const keysOf = (tableOf: (state: ClusterState) => object) => (state: ClusterState) =>
  new Map([["", Object.keys(tableOf(state)).length]]);
const presentBricks = keysOf(({ bricks }) =>
  Object.values(bricks).filter(({ status }) => status !== "removed"),
);
const users = keysOf(({ accounts }) => accounts.users);
const apiTokens = keysOf(({ accounts }) => accounts.tokens);
const selectorsOf = (isOfProjects: boolean) => (state: ClusterState) => {
  const usage = [...usageOf(state, "records", ["selectorSchedules"])];
  return new Map(usage.filter(([tenant]) => (tenant !== "") === isOfProjects));
};
const revoke = "revoke some with `endisk credential revoke`, or wait until they expire";
const forget = "log some out, or run `endisk volume forget-host` for hosts that have stopped";
const wait = "try again in a minute";

export const limits = {
  volumes: {
    what: "volumes",
    max: 16_384,
    usage: recordsIn("volumes", "deleted", "destroyed"),
    advice: "destroy some, since deleted ones and those with kept snapshots count too",
    quota: "volumesMax",
  },
  snapshots: {
    ...limit("snapshots", 65_536, recordsIn("snapshots", "pendingSnapshots"), "delete some"),
    quota: "snapshotsMax",
  },
  journals: limit("journals", 1024, recordsIn("journals"), "turn some off"),
  hosts: limit("hosts", 8192, recordsIn("initiators")),
  holders: limit("sessions that hold volumes", 65_536, recordsIn("holders", "orphans"), forget),
  attachTokens: limit("attach tokens", 16_384, recordsIn("attachTokens"), revoke),
  pendingKeys: limit("keys that are being created", 256, recordsIn("pendingKeys"), wait),
  /** The other half of a Raft snapshot is for what is never refused, such as backups. */
  state: {
    what: "cluster state",
    max: raftLimits.snapshotBytesMax / 2,
    usage: (state) => usageOf(state, "bytes", Object.keys(payers) as TableName[]),
    advice: "remove volumes, snapshots, journals, labels, grants or SCSI registrations",
    text: sizeText,
  },
  bricks: limit("bricks", 1024, presentBricks),
  projects: limit("projects", 1024, recordsIn("projects")),
  users: limit("users", 256, users),
  apiTokens: limit("API tokens", 1024, apiTokens),
  joinTokens: limit("join tokens", 1024, recordsIn("joinTokens"), revoke),
  siteTokens: limit("site tokens", 16, recordsIn("siteTokens"), revoke),
  receivers: limit("receivers", 16, recordsIn("receivers")),
  sites: limit("paired sites", 16, recordsIn("sites")),
  mirrors: limit("mirrors", 256, recordsIn("mirrors"), "give several volumes one mirror"),
  repositories: limit("repositories", 64, recordsIn("repositories"), "forget some"),
  backupSchedules: limit("backup schedules", 1024, recordsIn("backupSchedules"), "combine some"),
  selectorSchedules: limit("schedules by project or label", 256, selectorsOf(false)),
  backupRuns: limit("unfinished backup runs", 1024, recordsIn("backupRuns"), "back up less often"),
  backedUp: limit("newest backups", 65_536, recordsIn("backedUp"), "forget a repository"),
} satisfies Record<string, Limit>;

// However many volumes tenants create, each can be backed up to several repositories.
assert(limits.backedUp.max >= 4 * limits.volumes.max);

/** Limits of one volume, site or project, which its commands enforce. Usage is by subject. */
export const limitsOfEach = {
  snapshots: limit("snapshots of one volume", 1024, snapshotsByVolume, "delete some"),
  grants: limit("hosts of one volume", 256, grantsByVolume, "deny some"),
  holders: limit("sessions that hold one volume", 1024, sessionsByVolume, forget),
  backedUpBytes: {
    ...limit("size of a volume with backups", backedUpBytesMax, backedUpSizes, "add a volume"),
    text: sizeText,
  },
  mirrors: limit("mirrors with one site", 128, mirrorsBySite, limits.mirrors.advice),
  selectorSchedules: limit("a project's own schedules by label", 8, selectorsOf(true)),
} satisfies Record<string, Limit>;

function snapshotsByVolume(state: ClusterState): Usage {
  const { records } = tallyOf(state, "snapshots");
  const volumes = volumesIn(state.volumes);
  return new Map(volumes.map(({ name, uuid }) => [`volume ${name}`, records.get(uuid) ?? 0]));
}

function grantsByVolume(state: ClusterState): Usage {
  const volumes = volumesIn(state.volumes);
  return new Map(volumes.map(({ name, access }) => [`volume ${name}`, Object.keys(access).length]));
}

function sessionsByVolume(state: ClusterState): Usage {
  const { records } = tallyOf(state, "holders");
  const nameOf = (uuid: string) => `volume ${volumeByUuid(state, uuid)?.name}`;
  return new Map([...records].map(([uuid, count]) => [nameOf(uuid), count]));
}

function backedUpSizes(state: ClusterState): Usage {
  const volumes = state.backedUp.flatMap(({ uuid }) => volumeByUuid(state, uuid) ?? []);
  return new Map(volumes.map(({ name, sizeBytes }) => [`volume ${name}`, sizeBytes]));
}

function mirrorsBySite({ mirrors, sites }: ClusterState): Usage {
  const groups = Map.groupBy(Object.values(mirrors), ({ site }) => `site ${sites[site]?.name}`);
  return new Map([...groups].map(([site, { length }]) => [site, length]));
}
