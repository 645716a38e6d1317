import {
  type ClusterState,
  keptVolumes,
  replicasWanted,
  volumeByUuid,
  volumesIn,
} from "../../../brick/cluster/cluster-state.ts";
import { isLasting } from "../../../brick/cluster/placement/placement.ts";
import { noAccounts, own } from "../../../brick/cluster/records/accounts.ts";
import { hasForeignDiskName } from "../../../brick/cluster/records/guests.ts";
import type { Owned } from "../../../brick/cluster/records/projects.ts";
import type { VolumeSelector } from "../../../brick/cluster/records/selectors.ts";
import { isTransferName } from "../../../brick/cluster/transfer-names.ts";
import { exactDurationText } from "../../../brick/metrics/duration-text.ts";
import { type Applied, type CommandFault, refuse } from "../command-result.ts";
import { selectorSchedulesOf, selects } from "../schedules/coverage.ts";
import { kept } from "../tables.ts";

/**
 * A project's users must neither see nor change what belongs to others. Checks in every route and
 * command would be forgotten somewhere, so one function removes the rest from the state. Routes
 * read only its result. A command with a `scope` must succeed on it before it is applied to the
 * whole state: so others' objects do not exist for it, and no refusal can name them.
 */

/** The caller computes the end of a lock by its own clock, which may be ahead by this much. */
const lockSlackMs = 60_000;

const views = new WeakMap<ClusterState, Map<string, ClusterState>>();

/** The state as a project sees it, or all of it if there is no project. */
export function seenBy(state: ClusterState, project: string | undefined): ClusterState {
  if (project === undefined) return state;
  const known = views.get(state) ?? new Map<string, ClusterState>();
  if (!known.has(project)) views.set(state, known.set(project, filtered(state, project)));
  return known.get(project)!;
}

/** Cached for each table of volumes, which most changes of the state leave as it is. */
const ownVolumes = new WeakMap<ClusterState["volumes"], Map<string, ClusterState["volumes"]>>();

function volumesOf({ volumes }: ClusterState, project: string): ClusterState["volumes"] {
  const known = ownVolumes.get(volumes) ?? new Map<string, ClusterState["volumes"]>();
  if (!known.has(project)) {
    const own = kept(volumes, (volume) => volume.project === project);
    ownVolumes.set(volumes, known.set(project, own));
  }
  return known.get(project)!;
}

/** A snapshot or schedule that also has other volumes is not the project's. */
function filtered(state: ClusterState, project: string): ClusterState {
  const isOwn = (record: Owned) => record.project === project;
  const owned = {
    volumes: volumesOf(state, project),
    deleted: kept(state.deleted, isOwn),
    ...(state.destroyed && { destroyed: kept(state.destroyed, isOwn) }),
  };
  const uuids = new Set(keptVolumes(owned).map(({ uuid }) => uuid));
  const has = (uuid: string) => uuids.has(uuid);
  const hasAll = ({ volumes }: { volumes: object }) => Object.keys(volumes).every(has);
  const users = kept(state.accounts.users, isOwn);
  const sessions = kept(state.accounts.sessions, ({ user }) => Object.hasOwn(users, user));
  const isConcerned = (selector: VolumeSelector) =>
    selector.project === undefined
      ? Object.values(owned.volumes).some((volume) => selects(selector, volume))
      : isOwn(selector);
  const selectorSchedules = selectorSchedulesOf(state)
    .filter(({ backup, selector }) => backup === undefined && isConcerned(selector))
    .map((schedule) => ({ ...schedule, queue: {} }));
  return {
    ...state,
    ...owned,
    projects: kept(state.projects, ({ name }) => name === project),
    initiators: kept(state.initiators, isOwn),
    attachTokens: kept(state.attachTokens, isOwn),
    snapshots: state.snapshots.filter(hasAll),
    pendingSnapshots: kept(state.pendingSnapshots, hasAll),
    schedules: state.schedules.filter((schedule) => schedule.uuids.every(has)),
    ...(state.selectorSchedules && { selectorSchedules }),
    journals: kept(state.journals, (_journal, uuid) => has(uuid)),
    ...(state.holders && { holders: state.holders.filter(({ uuid }) => has(uuid)) }),
    ...(state.shrinks && { shrinks: kept(state.shrinks, (_shrink, uuid) => has(uuid)) }),
    orphans: state.orphans.filter(({ uuid }) => has(uuid)),
    // A shrink must know of the volume's mirror before it unmaps anything.
    mirrors: kept(state.mirrors, ({ members }) => members.some(({ uuid }) => has(uuid))),
    accounts: { ...noAccounts, users, sessions, tokens: kept(state.accounts.tokens, isOwn) },
    ...{ repositories: {}, backupSchedules: [], backupRuns: {}, backedUp: [], backupsGivenUp: [] },
    ...{ sites: {}, siteTokens: {}, joinTokens: {}, discoveryChap: null, certificate: null },
    ...(state.receivers && { receivers: [] }),
  };
}

/** Each finds the objects that it changes in the tables that `filtered` covers. */
const scopedCommands: ReadonlySet<string> = new Set([
  ...["createVolume", "cloneVolume", "resizeVolume", "renameVolume", "protectVolume"],
  ...["deleteVolume", "restoreVolume", "destroyVolume", "rollbackVolume", "labelVolume"],
  ...["beginSnapshot", "deleteSnapshots", "lockSnapshot", "setSchedule", "setJournal"],
  ...["setInitiator", "removeInitiator", "allowVolume", "denyVolume", "openVolume"],
  ...["beginShrink", "forgetHost"],
  ...["addAttachToken", "useAttachToken", "setPassword", "endSession", "setSelectorSchedule"],
  "bindApiToken",
]);

/** The fields of commands on which a project's rights depend. */
interface Scoped {
  readonly project?: string | null | undefined;
  readonly type: string;
  readonly untilMs?: number;
  readonly copies?: number | undefined;
  readonly open?: boolean;
  readonly chap?: object | null;
  readonly restore?: object | undefined;
  readonly despiteLocks?: boolean | undefined;
}

/** Applies a command of the project `scope`. What it creates belongs to that project. */
export function applyScoped<Command extends Scoped>(
  state: ClusterState,
  command: Command,
  scope: string,
  applyRow: (state: ClusterState, command: Command) => Applied,
): Applied {
  const forbidden = forbiddenAction(state, command, scope);
  if (forbidden !== null) {
    return refuse(state, "forbidden", `project ${scope} may not ${forbidden}; an admin can`);
  }
  const owned = { ...command, project: scope };
  const { state: seen, result } = applyRow(seenBy(state, scope), owned);
  if (!result.ok) return { state, result };
  const named = volumesIn(seen.volumes).filter(
    ({ name, uuid }) => own(state.volumes, name)?.uuid !== uuid,
  );
  const foreign = named.find(hasForeignDiskName);
  if (foreign !== undefined) {
    const message = `the name ${foreign.name} is reserved for another project's Proxmox storage; choose another`;
    return refuse(state, "bad_value", message);
  }
  // Such a name would hide the volume from the schedules that an admin has set.
  const disguised = named.find(({ name, uuid }) => isTransferName(name, uuid));
  if (disguised !== undefined) {
    const message = `the name ${disguised.name} is reserved for imports and exports; choose another`;
    return refuse(state, "bad_value", message);
  }
  const applied = applyRow(state, owned);
  const delay = upkeepObstacle(state, applied.state);
  if (delay !== null) return refuse(state, "not_now", `project ${scope} may not ${delay}`);
  if (applied.result.ok) return applied;
  const { code } = applied.result.fault;
  const why = outsideReasons[code] ?? "something, such as a snapshot, prevents that; ask an admin";
  return refuse(state, code, `outside project ${scope}, ${why}`);
}

/** These replace the refusals that only the whole state gives, which may name others' objects. */
const outsideReasons: Partial<Record<CommandFault["code"], string>> = {
  taken: "that name, id or LUN is in use; choose another",
  bad_value: "that value is in use; choose another",
  limit: "a limit of the cluster is reached; ask an admin",
};

function forbiddenAction(state: ClusterState, command: Scoped, scope: string): string | null {
  const { type, project = scope, copies = 0, open, chap } = command;
  if (!scopedCommands.has(type) || command.restore || command.despiteLocks) return "do that";
  if (project !== scope) return "act for another project";
  if (open === true || chap === null) return "let hosts in without authentication";
  // More copies than any volume has would add a replica to every shard.
  const copiesMax = Math.max(replicasWanted(state), own(state.projects, scope)?.copiesMax ?? 0);
  if (copies > copiesMax) {
    return `have ${copies} copies, only up to ${copiesMax}, or run \`endisk project set ${scope} --copies ${copies}\``;
  }
  if (type !== "lockSnapshot") return null;
  const lockMsMax = 1000 * (own(state.projects, scope)?.lockSecondsMax ?? 0);
  if (lockMsMax > 0 && command.untilMs! - state.wallTimeMs <= lockMsMax + lockSlackMs) return null;
  const length = lockMsMax === 0 ? "" : ` for more than ${exactDurationText(lockMsMax)}`;
  return `lock snapshots${length}, or run \`endisk project set ${scope} --lock DURATION\``;
}

/**
 * What a project may not do while data leave a brick. A drain waits for raises of copies, and for
 * a volume that wants more copies than the other bricks can hold.
 */
function upkeepObstacle(before: ClusterState, after: ClusterState): string | null {
  const bricks = Object.values(before.bricks);
  const isDraining = bricks.some(({ status }) => status === "draining");
  if (!isDraining && !bricks.some(({ moving }) => moving)) return null;
  const lastingCount = bricks.filter(isLasting).length;
  for (const { uuid, copies, copiesMade } of volumesIn(after.volumes)) {
    if (copies <= (volumeByUuid(before, uuid)?.copies ?? 0)) continue;
    if (copiesMade !== undefined) {
      return "raise copies while a brick is drained or rebuilt; try again after that";
    }
    if (isDraining && copies > lastingCount) {
      return `have ${copies} copies while a brick is drained, only up to ${lastingCount}`;
    }
  }
  return null;
}
