import { assert, assertNever } from "../../brick/assert.ts";
import { noAccounts } from "../../brick/cluster/accounts.ts";
import type { ClusterState, ShardRecord } from "../../brick/cluster/cluster-state.ts";
import { machineAtStart } from "../../brick/cluster/machines.ts";
import * as access from "./access-commands.ts";
import * as accounts from "./account-commands.ts";
import * as backups from "./backup-commands.ts";
import * as bricks from "./brick-commands.ts";
import * as clones from "./clone-commands.ts";
import { type Applied, type CommandResult, done, refuse } from "./command-result.ts";
import type { Command, CommandOf } from "./commands.ts";
import * as deletions from "./deletion-commands.ts";
import { expelBricks } from "./force-commands.ts";
import * as gc from "./gc-commands.ts";
import * as growth from "./growth-commands.ts";
import * as journals from "./journal-commands.ts";
import * as keys from "./key-commands.ts";
import * as levels from "./levels.ts";
import * as losses from "./loss-commands.ts";
import { withoutStaleKeys } from "./pending-keys.ts";
import { pinVolume } from "./pin-commands.ts";
import { noteRestore } from "./restore-commands.ts";
import { setSchedule } from "./schedule-commands.ts";
import * as shards from "./shard-commands.ts";
import * as snapshots from "./snapshot-commands.ts";
import * as units from "./unit-commands.ts";
import * as volumes from "./volume-commands.ts";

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
  volumes: {},
  deleted: {},
  snapshots: [],
  cuts: {},
  schedules: [],
  journals: {},
  repositories: {},
  backupSchedules: [],
  backupRuns: {},
  backedUp: [],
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

const joinTokensMax = 1024;

/**
 * Applies one command. It is deterministic, so every brick gets the same state and result. A
 * refused command leaves the state unchanged.
 */
export function apply(
  state: ClusterState,
  command: Command,
): { state: ClusterState; result: CommandResult } {
  if (command.type === "initCluster") return finish(state, initCluster(state, command));
  if (state.version === 0) {
    const message = `cannot ${command.type}: the cluster is not initialised; run init first`;
    return refuse(state, "not_initialised", message);
  }
  return finish(state, dispatch(state, command));
}

/**
 * Advances cluster time, and drops what has expired. An earlier time changes nothing. `wallMs` is
 * the leader's wall clock; if it is 0 (unknown), wall time advances as much as cluster time.
 */
export function advanceTime(state: ClusterState, toMs: number, wallMs = 0): ClusterState {
  if (state.version === 0 || toMs <= state.clusterTimeMs) return state;
  const live = Object.entries(state.joinTokens).filter(([, token]) => token.endsMs > toMs);
  const joinTokens =
    live.length === Object.keys(state.joinTokens).length
      ? state.joinTokens
      : Object.fromEntries(live);
  const kept = deletions.withoutStaleOrphans(withoutStaleKeys(state, toMs), toMs);
  const isKnown = wallMs > 0 || state.wallTimeMs === 0;
  const wallTimeMs = isKnown ? wallMs : state.wallTimeMs + toMs - state.clusterTimeMs;
  return { ...kept, version: state.version + 1, clusterTimeMs: toMs, wallTimeMs, joinTokens };
}

function finish(before: ClusterState, applied: Applied): Applied {
  const { state, result } = applied;
  if (!result.ok) {
    assert(state === before, "a refused command changes nothing");
    return applied;
  }
  if (state === before) return applied;
  const after = units.afterPowerLoss(shards.withShortage(state));
  return { state: { ...after, version: before.version + 1 }, result };
}

function dispatch(state: ClusterState, command: Exclude<Command, { type: "initCluster" }>) {
  switch (command.type) {
    case "advanceTime":
      return done(advanceTime(state, command.toMs));
    case "addJoinToken":
      return addJoinToken(state, command);
    case "joinBrick":
      return bricks.joinBrick(state, command);
    case "useSpare":
      return growth.useSpare(state, command);
    case "brickGrown":
      return growth.brickGrown(state, command);
    case "dataMoved":
      return bricks.dataMoved(state, command);
    case "setRebalance":
      return growth.setRebalance(state, command);
    case "announceBrick":
      return bricks.announceBrick(state, command);
    case "noteRefilled":
      return bricks.noteRefilled(state, command);
    case "witness":
      return units.witness(state);
    case "brickUp":
      return bricks.brickUp(state, command);
    case "brickDown":
      return bricks.brickDown(state, command);
    case "brickFailed":
      return bricks.brickFailed(state, command);
    case "drainBrick":
      return bricks.drainBrick(state, command);
    case "removeBrick":
      return bricks.removeBrick(state, command);
    case "brickSpace":
      return bricks.brickSpace(state, command);
    case "raiseLevel":
      return levels.raiseLevel(state, command);
    case "setVoter":
      return bricks.setVoter(state, command);
    case "changeView":
      return shards.changeView(state, command);
    case "setTransfer":
      return shards.setTransfer(state, command);
    case "beginAudit":
      return done(losses.withAuditDue(state));
    case "noteAudit":
      return losses.noteAudit(state, command);
    case "restartShard":
      return losses.restartShard(state, command);
    case "markDamaged":
      return shards.markDamaged(state, command);
    case "beginGc":
      return gc.beginGc(state, command);
    case "finishGc":
      return gc.finishGc(state, command);
    case "createVolume":
      return volumes.createVolume(state, command);
    case "noteRestore":
      return noteRestore(state, command);
    case "reserveKeyDomain":
      return keys.reserveKeyDomain(state, command);
    case "rekeyVolume":
      return keys.rekeyVolume(state, command);
    case "resizeVolume":
      return volumes.resizeVolume(state, command);
    case "protectVolume":
      return volumes.protectVolume(state, command);
    case "copiesMade":
      return volumes.copiesMade(state, command);
    case "pinVolume":
      return pinVolume(state, command);
    case "deleteVolume":
      return deletions.deleteVolume(state, command);
    case "renameVolume":
      return deletions.renameVolume(state, command);
    case "restoreVolume":
      return deletions.restoreVolume(state, command);
    case "destroyVolume":
      return deletions.destroyVolume(state, command);
    case "beginSnapshot":
      return snapshots.beginSnapshot(state, command);
    case "endSnapshot":
      return snapshots.endSnapshot(state, command);
    case "deleteSnapshots":
      return snapshots.deleteSnapshots(state, command);
    case "lockSnapshot":
      return snapshots.lockSnapshot(state, command);
    case "cloneVolume":
      return clones.cloneVolume(state, command);
    case "rollbackVolume":
      return clones.rollbackVolume(state, command);
    case "setSchedule":
      return setSchedule(state, command);
    case "setJournal":
      return journals.setJournal(state, command);
    case "trimJournals":
      return journals.trimJournals(state, command);
    case "attach":
      return volumes.attach(state, command);
    case "detach":
      return volumes.detach(state, command);
    case "setInitiator":
      return access.setInitiator(state, command);
    case "removeInitiator":
      return access.removeInitiator(state, command);
    case "allowVolume":
      return access.allowVolume(state, command);
    case "denyVolume":
      return access.denyVolume(state, command);
    case "openVolume":
      return access.openVolume(state, command);
    case "allowLoopback":
      return access.allowLoopback(state, command);
    case "expelBricks":
      return expelBricks(state, command);
    case "noteExpelled":
    case "noteClone":
    case "noteSharedName":
      // Only a command that makes a new state has events.
      return done({ ...state });
    case "setDiscoveryChap":
      return access.setDiscoveryChap(state, command);
    case "addLoginLink":
      return accounts.addLoginLink(state, command);
    case "useLoginLink":
      return accounts.useLoginLink(state, command);
    case "setPassword":
      return accounts.setPassword(state, command);
    case "removeUser":
      return accounts.removeUser(state, command);
    case "addSession":
      return accounts.addSession(state, command);
    case "noteSession":
      return accounts.noteSession(state, command);
    case "endSession":
      return accounts.endSession(state, command);
    case "addApiToken":
      return accounts.addApiToken(state, command);
    case "removeApiToken":
      return accounts.removeApiToken(state, command);
    case "setCertificate":
      return accounts.setCertificate(state, command);
    case "createRepository":
      return backups.createRepository(state, command);
    case "confirmRepository":
      return backups.confirmRepository(state, command);
    case "forgetRepository":
      return backups.forgetRepository(state, command);
    case "changeRepository":
      return backups.changeRepository(state, command);
    case "noteRepository":
      return backups.noteRepository(state, command);
    case "setBackupSchedule":
      return backups.setBackupSchedule(state, command);
    case "beginBackup":
      return backups.beginBackup(state, command);
    case "noteBackupFault":
      return backups.noteBackupFault(state, command);
    case "endBackup":
      return backups.endBackup(state, command);
    case "changeUnit":
      return units.changeUnit(state, command);
    default:
      return assertNever(command);
  }
}

function initCluster(state: ClusterState, command: CommandOf<"initCluster">): Applied {
  if (state.version !== 0) {
    const message = `cannot initialise: this is cluster ${state.clusterId} already`;
    return refuse(state, "already_initialised", message);
  }
  const number = 1;
  const record = {
    ...bricks.newBrick(number, command),
    ...(command.machine && { machine: machineAtStart([], undefined, command.machine) }),
    status: "up" as const,
    reachable: true,
    boot: command.boot,
    incarnation: command.incarnation,
    voter: true,
  };
  const shard: ShardRecord = {
    view: 1,
    primary: number,
    primaryBoot: command.boot,
    members: [number],
    candidates: [],
    transfer: false,
    chain: [],
    shortSinceMs: 0,
    damaged: [],
    interrupted: false,
  };
  const made: ClusterState = {
    ...emptyClusterState,
    clusterId: command.clusterId,
    // Time starts at 1, because 0 means "never" in downSinceMs and shortSinceMs.
    clusterTimeMs: 1,
    bricks: { [number]: record },
    brickNumberNext: number + 1,
    shards: Array.from({ length: command.shardCount }, () => shard),
    shardSpan: command.shardSpan,
    level: command.level,
  };
  return done(made, number);
}

function addJoinToken(state: ClusterState, command: CommandOf<"addJoinToken">): Applied {
  const { id, hash, lifeMs } = command;
  if (state.joinTokens[id] !== undefined) {
    return refuse(state, "taken", `cannot add join token ${id}: it exists; make a new one`);
  }
  if (Object.keys(state.joinTokens).length >= joinTokensMax) {
    const message = `cannot add join token ${id}: there are ${joinTokensMax} already; wait until some have ended`;
    return refuse(state, "limit", message);
  }
  const token = { hash, endsMs: state.clusterTimeMs + lifeMs };
  return done({ ...state, joinTokens: { ...state.joinTokens, [id]: token } });
}
