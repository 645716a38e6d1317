import { z } from "zod";
import { assert } from "../../brick/assert.ts";
import { type ClusterState, shardsMax } from "../../brick/cluster/cluster-state.ts";
import { machineAtStart } from "../../brick/cluster/placement/machines.ts";
import { noAccounts, own } from "../../brick/cluster/records/accounts.ts";
import { accountCommands } from "./accounts/account-commands.ts";
import { maker } from "./accounts/account-schema.ts";
import { backupCommands } from "./backups/backup-commands.ts";
import { restoreCommands } from "./backups/restore-commands.ts";
import { applySteps, stepsSchema } from "./batch.ts";
import { brickCommands, newBrick } from "./bricks/brick-commands.ts";
import { brickFacts } from "./bricks/brick-schema.ts";
import { conditionCommands, withBypasses } from "./bricks/condition-commands.ts";
import { forceCommands } from "./bricks/force-commands.ts";
import { withSpareForWrites } from "./bricks/growth.ts";
import { growthCommands } from "./bricks/growth-commands.ts";
import { levelCommands } from "./bricks/levels.ts";
import { rebuildCommands } from "./bricks/rebuild-commands.ts";
import { secretCommands } from "./bricks/secret-commands.ts";
import { type Applied, type CommandResult, done, refuse } from "./command-result.ts";
import {
  addingCommand,
  type CommandIn,
  counter,
  type InScope,
  id128,
  leaderCommand,
  plainCommand,
} from "./command-row.ts";
import { accessCommands } from "./hosts/access-commands.ts";
import {
  credentialCommands,
  makerRefusal,
  withoutExpiredTokens,
  withoutUsedJoinTokens,
} from "./hosts/credential-commands.ts";
import { holderCommands } from "./hosts/holder-commands.ts";
import { withHoldersFollowing } from "./hosts/holder-fences.ts";
import { withoutStaleOrphans } from "./hosts/orphans.ts";
import { afterPowerLoss, unitCommands } from "./hosts/unit-commands.ts";
import { exceededLimit } from "./limits/shares.ts";
import { mirrorCommands } from "./mirrors/mirror-commands.ts";
import { withoutLostCopies } from "./mirrors/mirror-losses.ts";
import { mirrorSessionCommands } from "./mirrors/mirror-session-commands.ts";
import { mirrorVolumeCommands } from "./mirrors/mirror-volume-commands.ts";
import { siteCommands } from "./mirrors/site-commands.ts";
import { projectCommands, unknownProject } from "./projects/project-commands.ts";
import { exceededQuota } from "./projects/project-quotas.ts";
import { applyScoped } from "./projects/project-scope.ts";
import { shareCommands } from "./projects/project-shares.ts";
import { receiverCommands } from "./receivers/receiver-commands.ts";
import { selectorCommands } from "./schedules/selector-commands.ts";
import { settingsCommands } from "./settings-commands.ts";
import { firstView } from "./shards/first-view.ts";
import { gcCommands } from "./shards/gc-commands.ts";
import { lossCommands } from "./shards/loss-commands.ts";
import { shardCommands, withShortage } from "./shards/shard-commands.ts";
import { cloneCommands } from "./snapshots/clone-commands.ts";
import { flattenCommands } from "./snapshots/flatten-commands.ts";
import { journalCommands } from "./snapshots/journal-commands.ts";
import { scheduleCommands } from "./snapshots/schedule-commands.ts";
import { snapshotCommands } from "./snapshots/snapshot-commands.ts";
import { joinTokenUses } from "./values.ts";
import { attachCommands } from "./volumes/attach-commands.ts";
import { classCommands } from "./volumes/class-commands.ts";
import { deletionCommands, withoutUnusedRecords } from "./volumes/deletion-commands.ts";
import { keyCommands } from "./volumes/key-commands.ts";
import { labelCommands } from "./volumes/label-commands.ts";
import { limitCommands } from "./volumes/limit-commands.ts";
import { withoutStaleKeys } from "./volumes/pending-keys.ts";
import { pinCommands } from "./volumes/pin-commands.ts";
import { shrinkCommands, withoutEndedShrinks } from "./volumes/shrink-commands.ts";
import { volumeCommands } from "./volumes/volume-commands.ts";

/**
 * All bricks must agree on the cluster's bricks, volumes and shards. They get the same state by
 * applying the same Raft log of commands to this deterministic state machine.
 */

/** The state before `initCluster`: version 0, no bricks, no shards. */
export const emptyClusterState: ClusterState = {
  clusterId: "",
  version: 0,
  level: 1,
  clusterTimeMs: 0,
  wallTimeMs: 0,
  bricks: {},
  brickNumberNext: 1,
  shards: [],
  shardSpan: 1,
  shardsPerBrick: 0,
  projects: {},
  volumes: {},
  deleted: {},
  snapshots: [],
  pendingSnapshots: {},
  schedules: [],
  journals: {},
  repositories: {},
  backupSchedules: [],
  backupRuns: {},
  backedUp: [],
  sites: {},
  mirrors: {},
  siteTokens: {},
  attachTokens: {},
  orphans: [],
  branchNext: 1,
  attachments: {},
  attachmentEpochNext: 1,
  units: {},
  initiators: {},
  discoveryChap: null,
  keyDomainNext: 1,
  pendingKeys: {},
  gcEpoch: 0,
  gc: { marked: 0, begunMs: 0, steady: {} },
  rebalance: "idle",
  accounts: noAccounts,
  certificate: null,
  joinTokens: {},
};

const clusterCommands = {
  advanceTime: leaderCommand(applyTime, { toMs: counter }),
  /** The first command of every cluster. It creates brick 1 as the only replica of every shard. */
  initCluster: leaderCommand(initCluster, {
    clusterId: id128,
    shardCount: z.number().int().min(1).max(shardsMax),
    /** The number of shards over which a volume and its clones are spread. */
    shardSpan: z.number().int().min(1).max(shardsMax),
    /** How many shards may be added for each brick (shard-choice.ts). Absent: none. */
    shardsPerBrick: z.number().int().min(0).max(shardsMax).optional(),
    /** The cluster's initial feature level. */
    level: z.number().int().min(1),
    ...brickFacts,
  }),
  addJoinToken: addingCommand(addJoinToken, {
    id: z.string().min(1).max(64),
    hash: z.string().regex(/^[0-9a-f]{64}$/, "64 lower-case hex digits (SHA-256)"),
    lifeMs: counter.max(365 * 24 * 3600 * 1000),
    uses: joinTokenUses.optional(),
    maker,
  }),
};
type CommandOf<Type> = CommandIn<typeof clusterCommands, Type>;

const singleCommands = {
  ...accessCommands,
  ...accountCommands,
  ...attachCommands,
  ...backupCommands,
  ...brickCommands,
  ...cloneCommands,
  ...clusterCommands,
  ...conditionCommands,
  ...credentialCommands,
  ...deletionCommands,
  ...flattenCommands,
  ...forceCommands,
  ...gcCommands,
  ...growthCommands,
  ...holderCommands,
  ...journalCommands,
  ...keyCommands,
  ...labelCommands,
  ...levelCommands,
  ...limitCommands,
  ...lossCommands,
  ...mirrorCommands,
  ...mirrorSessionCommands,
  ...mirrorVolumeCommands,
  ...pinCommands,
  ...classCommands,
  ...projectCommands,
  ...rebuildCommands,
  ...receiverCommands,
  ...restoreCommands,
  ...scheduleCommands,
  ...secretCommands,
  ...selectorCommands,
  ...settingsCommands,
  ...shardCommands,
  ...shareCommands,
  ...shrinkCommands,
  ...siteCommands,
  ...snapshotCommands,
  ...unitCommands,
  ...volumeCommands,
};

type Command = CommandIn<typeof singleCommands>;

/** Every command, by type. See command-row.ts. */
export const commandTable = {
  ...singleCommands,
  /** Applies several commands completely or not at all. */
  batch: plainCommand(applySteps, { steps: stepsSchema<Command>(singleCommands) }),
};

type Apply<Given> = (state: ClusterState, command: Given) => Applied;

/** This type makes the compiler check each row's function against the row's fields. */
const rows: { [Given in Command as Given["type"]]: { apply: Apply<Given> } } = singleCommands;

/**
 * Applies one command. It is deterministic, so every brick gets the same state and result. A
 * refused command leaves the state unchanged.
 */
export function apply(
  state: ClusterState,
  command: CommandIn<typeof commandTable> & InScope,
): { state: ClusterState; result: CommandResult } {
  if (state.version === 0 && command.type !== "initCluster") {
    const message = `cannot ${command.type}: the cluster is not initialised; run init first`;
    return refuse(state, "not_initialised", message);
  }
  if (command.type === "batch") return applySteps(state, command, apply);
  const { scope } = command;
  const applied =
    scope === undefined ? applyRow(state, command) : applyScoped(state, command, scope, applyRow);
  const exceeded = applied.result.ok ? exceededQuota(state, applied.state, command) : null;
  if (exceeded !== null) return refuse(state, "quota_exceeded", exceeded);
  const isAdding = applied.result.ok && commandTable[command.type].isAdding;
  const full = isAdding ? exceededLimit(state, applied.state, command) : null;
  return full === null ? finish(state, applied) : refuse(state, "limit", full);
}

/** Applies the command's row, unless the command names a project that does not exist. */
function applyRow(state: ClusterState, command: Command): Applied {
  const project = "project" in command ? command.project : undefined;
  if (project && own(state.projects, project) === undefined) return unknownProject(state, project);
  return (rows[command.type].apply as Apply<Command>)(state, command);
}

/**
 * Advances cluster time, and drops what has expired. An earlier time changes nothing. `wallMs` is
 * the leader's wall clock; if it is 0 (unknown), wall time advances as much as cluster time.
 */
export function advanceTime(state: ClusterState, toMs: number, wallMs = 0): ClusterState {
  if (state.version === 0 || toMs < state.clusterTimeMs) return state;
  // The date goes on while the cluster's time waits for the voters (membership/cluster-clock.ts).
  if (toMs === state.clusterTimeMs && wallMs <= state.wallTimeMs) return state;
  const kept = withoutExpiredTokens(withoutStaleOrphans(withoutStaleKeys(state, toMs), toMs), toMs);
  const isKnown = wallMs > 0 || state.wallTimeMs === 0;
  const wallTimeMs = isKnown ? wallMs : state.wallTimeMs + toMs - state.clusterTimeMs;
  return { ...kept, version: state.version + 1, clusterTimeMs: toMs, wallTimeMs };
}

function finish(before: ClusterState, applied: Applied): Applied {
  const { state, result } = applied;
  if (!result.ok) {
    assert(state === before, "a refused command changes nothing");
    return applied;
  }
  if (state === before) return applied;
  const sound = withoutEndedShrinks(withHoldersFollowing(before, withoutLostCopies(before, state)));
  const tidy = before.snapshots === sound.snapshots ? sound : withoutUnusedRecords(sound);
  const writable = withBypasses(withSpareForWrites(tidy));
  const after = withoutUsedJoinTokens(afterPowerLoss(withShortage(before, writable)));
  assertSuccessor(before, after);
  return { state: { ...after, version: before.version + 1 }, result };
}

/** Numbers that fence or name data, and so are never issued twice. */
const counters = [
  "brickNumberNext",
  "branchNext",
  "attachmentEpochNext",
  "keyDomainNext",
  "gcEpoch",
] as const;

/** What no command may do. If one does, all bricks skip it (committed-entry.ts). */
function assertSuccessor(before: ClusterState, after: ClusterState): void {
  for (const name of counters) assert(after[name] >= before[name], "no number is issued twice");
  assert(after.gc.marked >= before.gc.marked, "a marked epoch stays marked");
  assert(after.gcEpoch - after.gc.marked <= 1, "no epoch begins before the last one is marked");
  if (after.shards !== before.shards) {
    const isKept = before.shards.every(({ view }, at) => (after.shards[at]?.view ?? -1) >= view);
    assert(isKept, "no shard is dropped, or returns to an earlier view");
  }
  if (after.snapshots !== before.snapshots) {
    const lockedIn = ({ snapshots }: ClusterState) =>
      snapshots.filter(({ lockedUntilMs }) => lockedUntilMs > after.clusterTimeMs).length;
    assert(lockedIn(after) >= lockedIn(before), "a locked snapshot stays");
  }
}

function applyTime(state: ClusterState, { toMs }: CommandOf<"advanceTime">): Applied {
  return done(advanceTime(state, toMs));
}

function initCluster(state: ClusterState, command: CommandOf<"initCluster">): Applied {
  if (state.version !== 0) {
    const message = `cannot initialise: this is cluster ${state.clusterId} already`;
    return refuse(state, "already_initialised", message);
  }
  const { shardCount, shardSpan, shardsPerBrick = 0 } = command;
  if (shardCount % shardSpan !== 0) {
    const message = `cannot initialise: ${shardCount} shards are no multiple of the span, ${shardSpan}`;
    return refuse(state, "bad_value", message);
  }
  const number = 1;
  const record = {
    ...newBrick(number, command),
    ...(command.machine && { machine: machineAtStart([], undefined, command.machine) }),
    ...(command.deviceClass && { deviceClass: command.deviceClass }),
    status: "up" as const,
    reachable: true,
    boot: command.boot,
    incarnation: command.incarnation,
    voter: true,
  };
  const shard = firstView(record, [number]);
  const made: ClusterState = {
    ...emptyClusterState,
    clusterId: command.clusterId,
    // Time starts at 1, because 0 means "never" in downSinceMs and shortSinceMs.
    clusterTimeMs: 1,
    bricks: { [number]: record },
    brickNumberNext: number + 1,
    shards: Array.from({ length: shardCount }, () => shard),
    shardSpan,
    shardsPerBrick,
    level: command.level,
  };
  return done(made, number);
}

function addJoinToken(state: ClusterState, command: CommandOf<"addJoinToken">): Applied {
  const { id, hash, lifeMs, uses, maker } = command;
  const refusal = makerRefusal(state, maker);
  if (refusal !== null) return refusal;
  if (state.joinTokens[id] !== undefined) {
    return refuse(state, "taken", `cannot add join token ${id}: it exists; make a new one`);
  }
  const expiresMs = state.clusterTimeMs + lifeMs;
  const token = { hash, expiresMs, ...(uses && { uses }), ...(maker && { maker }) };
  return done({ ...state, joinTokens: { ...state.joinTokens, [id]: token } });
}
