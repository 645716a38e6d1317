import { isDeepStrictEqual } from "node:util";
import { z } from "zod";
import type { BrickHealth } from "../../../brick/cluster/brick-reports.ts";
import {
  type BrickRecord,
  brickOf,
  type ClusterState,
  isHeld,
  isReachable,
  replicasOf,
  type ShardRecord,
  usedShareOf,
} from "../../../brick/cluster/cluster-state.ts";
import { machineAtStart, rackAtStart } from "../../../brick/cluster/placement/machines.ts";
import { codeObstacle, uncarriedVolumes } from "../../../brick/cluster/volume-codes.ts";
import type { BrickNumber } from "../../../brick/sizes.ts";
import { withoutBackupBases } from "../backups/backup-snapshots.ts";
import { type Applied, done, refuse } from "../command-result.ts";
import {
  addingCommand,
  brickNumber,
  type CommandIn,
  counter,
  id128,
  leaderCommand,
  logOnly,
  plainCommand,
} from "../command-row.ts";
import { counted } from "../counted-text.ts";
import { withoutPort } from "../hosts/unit-commands.ts";
import { limits } from "../limits/limits.ts";
import { withLossCheckDue } from "../shards/loss-commands.ts";
import {
  holdsReplica,
  liveMembers,
  withDamaged,
  withInterruption,
} from "../shards/shard-commands.ts";
import { address, failureDomain, reachableAddress } from "../values.ts";
import { withoutPinsOn } from "../volumes/pin-commands.ts";
import { brickFacts, brickHealth, spacePressure } from "./brick-schema.ts";
import { withGrowth, withShedding, withSubstitute } from "./growth.ts";
import { withoutSecretHolder } from "./secret-commands.ts";

/** The health of a brick that has not reported any. */
export const noHealth: BrickHealth = {
  corruptChunks: 0,
  repairPending: 0,
  keysLacking: 0,
  brokenLinks: [],
  isStarved: false,
};
const brickNumberMax = 65_535;

export const brickCommands = {
  /** Admits a new brick and assigns its number. `tokenHash` is the SHA-256 of its join token. */
  joinBrick: addingCommand(joinBrick, {
    tokenId: z.string().max(64),
    tokenHash: z.string().max(64),
    uuid: id128,
    peerAddress: reachableAddress,
    portalAddress: address,
    apiAddress: reachableAddress,
    domain: failureDomain,
    capacityBytes: counter,
    /** A spare stores no data until a brick is rebuilt, or writes need a second copy. */
    spare: z.boolean(),
    witness: z.literal(true).optional(),
  }),
  /** Records that a brick has started and is up. Its earlier boot numbers become invalid. */
  announceBrick: leaderCommand(announceBrick, {
    number: brickNumber,
    ...brickFacts,
    /** The brick's log lost its tail: its replicas may lack entries that they acknowledged. */
    cut: z.boolean(),
    /** Present if the brick ever ran from an older copy of its disk (`Lineage`). */
    rolledBackBoot: counter.optional(),
    /** The brick was `failed`, and has durably dropped its replicas of the map. */
    discarded: z.boolean(),
    /** True if another brick is known to have kept running, which rules out a total power loss. */
    hasSurvivor: z.boolean(),
  }),
  /** A brick that started from an older copy of its folder has all its chunks again. */
  noteRefilled: plainCommand(noteRefilled, { number: brickNumber, boot: counter }),
  brickUp: leaderCommand(brickUp, { number: brickNumber, boot: counter }),
  /** Marks the brick down, because the lease of its process with this boot number has expired. */
  brickDown: leaderCommand(brickDown, { number: brickNumber, boot: counter }),
  /** Declares a brick that is down lost: nothing waits for it any more. */
  brickFailed: plainCommand(brickFailed, { number: brickNumber }),
  drainBrick: plainCommand(drainBrick, { number: brickNumber, drain: z.boolean() }),
  /** Records that all data of a draining or lost brick is fully replicated on other bricks. */
  dataMoved: leaderCommand(dataMoved, { number: brickNumber }),
  removeBrick: plainCommand(removeBrick, {
    number: brickNumber,
    /** The repair planner found all of the brick's chunks on enough other bricks. */
    drained: z.boolean(),
    /** The brick will not return, so its copies are rebuilt from the other bricks. */
    force: z.boolean(),
    /** Removes the brick even if it holds the last replica of a shard. */
    acceptLoss: z.boolean().optional(),
  }),
  brickSpace: leaderCommand(brickSpace, {
    number: brickNumber,
    capacityBytes: counter,
    usedBytes: counter,
    full: z.boolean(),
    pressure: spacePressure.optional(),
    health: brickHealth,
  }),
  /** Copies a change of Raft's membership into the state. Raft uses only its own configuration. */
  setVoter: leaderCommand(setVoter, { number: brickNumber, voter: z.boolean() }),
  /** Logs that a second copy of the brick was started at `address`, and refused. */
  noteClone: plainCommand(logOnly, { number: brickNumber, address: reachableAddress }),
};
type CommandOf<Type> = CommandIn<typeof brickCommands, Type>;

/** What a new brick reports when it creates or joins a cluster. */
type NewBrickReport = Pick<
  BrickRecord,
  "uuid" | "peerAddress" | "portalAddress" | "apiAddress" | "domain" | "capacityBytes"
>;

export function newBrick(number: BrickNumber, report: NewBrickReport): BrickRecord {
  return {
    number,
    uuid: report.uuid,
    status: "joining",
    reachable: false,
    boot: 0,
    incarnation: "",
    peerAddress: report.peerAddress,
    portalAddress: report.portalAddress,
    apiAddress: report.apiAddress,
    domain: report.domain,
    capacityBytes: report.capacityBytes,
    usedBytes: 0,
    full: false,
    voter: false,
    spare: false,
    rebalancing: false,
    moving: false,
    health: noHealth,
    downSinceMs: 0,
    absences: 0,
    isPowerInDoubt: false,
  };
}

const roleOptions = {
  data: "without --spare and --witness",
  spare: "with --spare",
  witness: "with --witness",
};

function roleOf(brick: { spare: boolean; witness?: true | undefined }): keyof typeof roleOptions {
  if (brick.witness) return "witness";
  return brick.spare ? "spare" : "data";
}

/**
 * Each brick uses a token once. If it retries before its first start, with that token or a new one,
 * it gets the same number.
 */
function joinBrick(state: ClusterState, command: CommandOf<"joinBrick">): Applied {
  const { tokenId, tokenHash, uuid } = command;
  const token = state.joinTokens[tokenId];
  if (token === undefined || token.hash !== tokenHash || token.expiresMs <= state.clusterTimeMs) {
    const message = `brick ${uuid} cannot join with token ${tokenId}: it is unknown, wrong or has expired; make a new one with \`endisk join-token\``;
    return refuse(state, "token_refused", message);
  }
  const known = Object.values(state.bricks).find((brick) => brick.uuid === uuid);
  const { uses = 1, usedBy = [] } = token;
  const role = roleOf(command);
  if (usedBy.includes(uuid) && known?.status === "joining") {
    if (roleOf(known) === role) return done(state, known.number);
    const message = `brick ${uuid} has joined already, as brick ${known.number}; repeat the command ${roleOptions[roleOf(known)]}`;
    return refuse(state, "taken", message);
  }
  if (usedBy.length >= uses) {
    const who = uses === 1 ? "another brick has" : `${uses} other bricks have`;
    const message = `brick ${uuid} cannot join with token ${tokenId}: ${who} used it; make a new one`;
    return refuse(state, "token_refused", message);
  }
  const joinTokens = { ...state.joinTokens, [tokenId]: { ...token, usedBy: [...usedBy, uuid] } };
  if (known?.status === "joining" && roleOf(known) === role) {
    return done({ ...state, joinTokens }, known.number);
  }
  if (known !== undefined) {
    const message = `brick ${uuid} cannot join: it is brick ${known.number} (${known.status}) already; a new brick needs an empty folder`;
    return refuse(state, "taken", message);
  }
  const number = state.brickNumberNext;
  const bricks = withFreeSlot(state);
  if (bricks === null || number > brickNumberMax) {
    const message = `brick ${uuid} cannot join: a cluster has at most ${limits.bricks.max} bricks, numbered to ${brickNumberMax}`;
    return refuse(state, "limit", message);
  }
  const { witness } = command;
  const joined = {
    ...newBrick(number, command),
    spare: role !== "data",
    ...(witness && { witness }),
  };
  return done(
    {
      ...state,
      bricks: { ...bricks, [number]: withGrowth(state, joined) },
      brickNumberNext: number + 1,
      joinTokens,
    },
    number,
  );
}

/**
 * Returns the bricks with a free slot, or null if none can be freed. If necessary, it evicts the
 * removed brick with the lowest number. That brick stays refused, because numbers are never reused.
 */
function withFreeSlot(state: ClusterState): ClusterState["bricks"] | null {
  const bricks = Object.values(state.bricks);
  if (bricks.length < limits.bricks.max) return state.bricks;
  const oldest = bricks.find(
    ({ status, voter, number }) =>
      status === "removed" && !voter && !state.shards.some((shard) => holdsReplica(shard, number)),
  );
  if (oldest === undefined) return null;
  const { [oldest.number]: _forgotten, ...others } = state.bricks;
  return others;
}

function announceBrick(state: ClusterState, command: CommandOf<"announceBrick">): Applied {
  const { number, boot } = command;
  const brick = brickOf(state, number);
  if (brick === undefined) return unknownBrick(state, "announce", number);
  const stale = storeRefusal(brick, command);
  if (stale !== null) return refuse(state, "store_refused", stale);
  if (brick.status === "failed" && !command.discarded) {
    const message = `brick ${number} cannot return as it is: it was declared lost; it must drop its map replicas first`;
    return refuse(state, "given_up", message);
  }
  if (boot === brick.boot && isReachable(brick)) {
    return refuse(state, "no_change", `brick ${number} has announced boot ${boot} already`);
  }
  const restarted = boot !== brick.boot;
  const { rolledBackBoot, machine, deviceClass } = command;
  const { deviceClass: _class, isStopping: _stopping, impairment: _impairment, ...rest } = brick;
  const {
    hasFailedDisk: _failure,
    isUnmounted: _unmounted,
    classMove: _move,
    ...kept
  } = withoutRebuild(rest);
  const others = Object.values(state.bricks).filter((other) => other !== brick);
  const isRolledBack = rolledBackBoot !== undefined && rolledBackBoot !== brick.rolledBack?.boot;
  const announced: BrickRecord = {
    ...kept,
    ...(deviceClass && { deviceClass }),
    ...(isRolledBack && { rolledBack: { boot: rolledBackBoot, isRefilled: false } }),
    status: brick.status === "draining" ? "draining" : "up",
    reachable: true,
    boot,
    incarnation: command.incarnation,
    peerAddress: command.peerAddress,
    portalAddress: command.portalAddress,
    apiAddress: command.apiAddress,
    domain: restarted ? rackAtStart(others, brick, command) : brick.domain,
    ...(machine && { machine: machineAtStart(others, brick.machine, machine) }),
    capacityBytes: command.capacityBytes,
    downSinceMs: 0,
    isPowerInDoubt: restarted ? !command.hasSurvivor : brick.isPowerInDoubt,
    health: restarted ? noHealth : brick.health,
  };
  // A failed brick returns empty, as its data was rebuilt elsewhere, so rebalancing refills it.
  const begun = command.discarded || isRebuilt(brick) ? withGrowth(state, announced) : announced;
  const after = withoutPort(withBrick(state, begun), number);
  const damaged = (command.cut && restarted) || isRolledBack;
  if (!damaged) return done(after);
  return done({ ...after, shards: after.shards.map((shard) => withDamaged(shard, number)) });
}

function noteRefilled(state: ClusterState, { number, boot }: CommandOf<"noteRefilled">): Applied {
  const brick = brickOf(state, number);
  if (brick === undefined) return unknownBrick(state, "note the repair of", number);
  if (boot !== brick.boot) return otherBoot(state, brick, boot);
  if (brick.rolledBack?.isRefilled !== false) {
    return refuse(state, "no_change", `brick ${number} is not being repaired`);
  }
  return done(
    withBrick(state, { ...brick, rolledBack: { ...brick.rolledBack, isRefilled: true } }),
  );
}

export function removedForGood(number: BrickNumber): string {
  return `brick ${number} is refused: it was removed from the cluster; to use the machine again, join it with an empty folder`;
}

/** Returns why a starting brick is refused, such as a foreign or stale disk; null if it is not. */
export function storeRefusal(
  brick: BrickRecord,
  {
    uuid,
    boot,
    incarnation,
    peerAddress,
  }: Pick<BrickRecord, "uuid" | "boot" | "incarnation" | "peerAddress">,
): string | null {
  const { number } = brick;
  if (uuid !== brick.uuid) {
    return `brick ${number} is refused: its store is ${uuid}, the cluster's brick ${number} is ${brick.uuid}`;
  }
  if (brick.status === "removed") {
    return removedForGood(number);
  }
  // A lower boot number means an older disk copy, which lacks writes that it acknowledged.
  if (boot < brick.boot) {
    return `brick ${number} is refused: its store is at boot ${boot}, the cluster has seen boot ${brick.boot}; it is an older copy`;
  }
  if (boot === brick.boot && incarnation !== brick.incarnation) {
    return `brick ${number} is refused: boot ${boot} was announced by another start; only one copy of a store may run`;
  }
  if (isReachable(brick) && peerAddress !== brick.peerAddress) {
    return `brick ${number} is up at ${brick.peerAddress}; it can move to ${peerAddress} once its lease there has expired`;
  }
  return null;
}

function brickUp(state: ClusterState, { number, boot }: CommandOf<"brickUp">): Applied {
  const brick = brickOf(state, number);
  if (brick === undefined) return unknownBrick(state, "mark up", number);
  if (boot !== brick.boot) return otherBoot(state, brick, boot);
  if (isReachable(brick)) return refuse(state, "no_change", `brick ${number} is up already`);
  // The keepalive was sent before the brick gave up its lease.
  if (brick.isStopping) return refuse(state, "not_now", `brick ${number} has stopped`);
  if (brick.status !== "down" && brick.status !== "draining") {
    const message = `brick ${number} is ${brick.status}; only a down or draining brick comes up without announcing itself`;
    return refuse(state, "not_now", message);
  }
  const status = brick.status === "draining" ? "draining" : "up";
  const up = { ...withoutRebuild(brick), status, reachable: true, downSinceMs: 0 } as const;
  return done(withBrick(state, isRebuilt(brick) ? withGrowth(state, up) : up));
}

/** A brick that returns ends its rebuild: the copies that the map still lists on it count again. */
function withoutRebuild({ rebuildSinceMs: _since, ...brick }: BrickRecord): BrickRecord {
  return { ...brick, moving: brick.status === "draining" && brick.moving };
}

/** Whether all data of a brick that is away have their copies on other bricks. */
export function isRebuilt({ rebuildSinceMs, moving }: BrickRecord): boolean {
  return rebuildSinceMs !== undefined && !moving;
}

export function brickDown(state: ClusterState, command: CommandOf<"brickDown">): Applied {
  const { number, boot } = command;
  const brick = brickOf(state, number);
  if (brick === undefined) return unknownBrick(state, "mark down", number);
  // The command is stale: the brick has restarted since the lease in question expired.
  if (boot !== brick.boot) return otherBoot(state, brick, boot);
  if (!isReachable(brick)) {
    return refuse(state, "no_change", `brick ${number} (${brick.status}) is not up`);
  }
  const status = brick.status === "draining" ? "draining" : "down";
  const downSinceMs = state.clusterTimeMs;
  const absences = brick.absences + 1;
  const down = { ...brick, status, reachable: false, downSinceMs, absences } as const;
  const after = withoutPort(withBrick(state, down), number);
  return done({ ...after, shards: after.shards.map((shard) => withInterruption(shard, number)) });
}

function brickFailed(state: ClusterState, command: CommandOf<"brickFailed">): Applied {
  const brick = brickOf(state, command.number);
  if (brick === undefined) return unknownBrick(state, "fail", command.number);
  if (brick.status === "failed" || brick.status === "removed") {
    return refuse(state, "no_change", `brick ${brick.number} is ${brick.status} already`);
  }
  if (isReachable(brick)) {
    const message = `cannot declare brick ${brick.number} lost: it is ${brick.status} and reachable; drain it instead`;
    return refuse(state, "not_now", message);
  }
  if (isAwaited(state, brick.number)) {
    const message = `cannot declare brick ${brick.number} lost: an unavailable map shard may need its replica`;
    return refuse(state, "not_now", message);
  }
  const gone = { reachable: false, downSinceMs: 0, moving: leavesData(brick) } as const;
  const failed = withBrick(state, { ...brick, status: "failed", ...gone });
  const checked = gone.moving ? withLossCheckDue(failed) : failed;
  return done(brick.rebuildSinceMs === undefined ? withSubstitute(checked, brick) : checked);
}

/**
 * Whether the brick holds a replica of a shard that no running brick can serve. Such a brick is
 * never failed automatically, because a failed brick drops its replicas when it returns.
 */
export function isAwaited(state: ClusterState, number: BrickNumber): boolean {
  return state.shards.some(
    (shard) => holdsReplica(shard, number) && liveMembers(state, shard).length === 0,
  );
}

/** Whether losing this brick leaves copies that must be rebuilt elsewhere. */
export function leavesData(brick: BrickRecord): boolean {
  return isInService(brick) ? !brick.spare : brick.moving;
}

function isInService({ status, rebuildSinceMs }: BrickRecord): boolean {
  return (status === "up" || status === "down") && rebuildSinceMs === undefined;
}

function drainBrick(state: ClusterState, { number, drain }: CommandOf<"drainBrick">): Applied {
  const brick = brickOf(state, number);
  if (brick === undefined) return unknownBrick(state, "drain", number);
  if (!drain) return cancelDrain(state, brick);
  if (brick.status === "draining") {
    return refuse(state, "no_change", `brick ${number} is being drained already`);
  }
  if (brick.status !== "up" && brick.status !== "down") {
    const message = `cannot drain brick ${number}: it is ${brick.status}; only an up or down brick can be drained`;
    return refuse(state, "not_now", message);
  }
  const others = Object.values(state.bricks).filter(
    (other) => other.status === "up" && !other.spare && other !== brick,
  );
  if (others.length === 0) {
    const message = `cannot drain brick ${number}: no other brick is up to take its data; add one first`;
    return refuse(state, "not_now", message);
  }
  const draining = { ...brick, status: "draining", moving: !brick.spare } as const;
  const after = withBrick(withoutPinsOn(state, number), draining);
  const [uncarried] = brick.spare ? [] : uncarriedVolumes(after);
  if (uncarried === undefined) return done(after);
  const message = `cannot drain brick ${number}: volume ${uncarried.name} could not keep its fragments, as ${codeObstacle(after, uncarried)}; add a brick first, or change the code`;
  return refuse(state, "not_now", message);
}

/** The brick accepts data again, and is rebalanced if much of its data has already moved. */
function cancelDrain(state: ClusterState, brick: BrickRecord): Applied {
  const { number, status } = brick;
  if (status !== "draining") {
    const why =
      status === "up" || status === "down" ? "it is not being drained" : `it is ${status}`;
    return refuse(state, "not_now", `cannot cancel the drain of brick ${number}: ${why}`);
  }
  const moving = brick.moving && brick.rebuildSinceMs !== undefined;
  const back = { ...brick, status: brick.reachable ? "up" : "down", moving } as const;
  return done(withBrick(state, withGrowth(state, back)));
}

function dataMoved(state: ClusterState, { number }: CommandOf<"dataMoved">): Applied {
  const brick = brickOf(state, number);
  if (brick === undefined) return unknownBrick(state, "end the move of", number);
  if (!brick.moving) return refuse(state, "no_change", `no data of brick ${number} is moving`);
  return done(withBrick(state, { ...brick, moving: false }));
}

export function removeBrick(state: ClusterState, command: CommandOf<"removeBrick">): Applied {
  const { number } = command;
  const brick = brickOf(state, number);
  if (brick === undefined) return unknownBrick(state, "remove", number);
  if (brick.status === "removed") {
    return refuse(state, "no_change", `brick ${number} is removed already`);
  }
  const needed = neededBy(state, brick, command);
  if (needed !== null) return refuse(state, "not_now", `cannot remove brick ${number}: ${needed}`);
  const gone = { reachable: false, downSinceMs: 0 } as const;
  const moving = command.force && leavesData(brick);
  const unpinned = withoutPinsOn(state, number);
  const checked = moving ? withLossCheckDue(unpinned) : unpinned;
  const unbased = command.acceptLoss ? withoutBackupBases(checked) : checked;
  const noted = withoutSecretHolder(unbased, number, command.force);
  const left = withBrick(noted, { ...brick, status: "removed", ...gone, moving });
  // Activate a spare, unless the brick was drained, or was replaced when its rebuild began.
  return done(isInService(brick) ? withSubstitute(left, brick) : left);
}

/** Returns why the brick is still needed, or null if it may be removed. */
function neededBy(
  state: ClusterState,
  brick: BrickRecord,
  { drained, force, acceptLoss = false }: CommandOf<"removeBrick">,
): string | null {
  const { number } = brick;
  // `force` risks data, never consistency: a brick that may still act under a lease is not removed.
  if (force && isReachable(brick)) return "it is up, so it is not lost; drain it, or stop it first";
  // A lost brick's vote is removed by a Raft membership change, which is always safe.
  if (brick.voter && !force) {
    const otherwise = isReachable(brick) ? "wait" : "remove it with --lost if it cannot come back";
    return `it votes in the control plane until it is drained; drain it, or ${otherwise}`;
  }
  if (isReachable(brick)) {
    const led = state.shards.filter((shard) => shard.primary === number).length;
    if (led > 0)
      return `it is up and leads ${counted(led, "map shard")}; drain it, or stop it first`;
    // Count only current attachments. Those from before the brick's restart serve nothing.
    const attachments = Object.values(state.attachments).filter(
      (attachment) => attachment.brick === number,
    );
    const held = attachments.filter((attachment) => isHeld(state, attachment)).length;
    if (held > 0)
      return `it is up and serves ${counted(held, "volume")}; drain it, or stop it first`;
  }
  if (force && !acceptLoss) {
    const alone = state.shards.filter((shard) => isLastOf(state, shard, number)).length;
    if (alone > 0) {
      return `no other brick has a replica of ${counted(alone, "map shard")}, and without it all data there is lost permanently; start it again, or confirm with --accept-loss`;
    }
  }
  if (force || (brick.status === "joining" && !brick.reachable)) return null;
  if (brick.status === "up" || brick.status === "down") {
    return `it is ${brick.status}; drain it first, or remove it with --lost`;
  }
  const kept = state.shards.filter((shard) => holdsReplica(shard, number)).length;
  if (kept > 0)
    return `it is still needed by ${counted(kept, "map shard")}; wait, or stop it and remove it with --lost`;
  // `drained` may date from an earlier, cancelled drain, so also check the current `moving` flag.
  if (!drained || brick.moving)
    return "its chunks are not yet all on other bricks; wait, or stop it and remove it with --lost";
  return null;
}

/** Whether this is the only brick that can still supply a replica from the shard's recent views. */
function isLastOf(state: ClusterState, shard: ShardRecord, number: BrickNumber): boolean {
  const replicas = [shard, ...shard.chain].flatMap(replicasOf);
  const mayReturn = (other: BrickNumber) =>
    ["up", "down", "draining"].includes(brickOf(state, other)?.status ?? "removed");
  return (
    replicas.includes(number) && !replicas.some((other) => other !== number && mayReturn(other))
  );
}

/** The percentages of used space at which a warning event is logged. */
export const spaceThresholds = [80, 90] as const;
/**
 * A warning clears this far below its threshold, because used space fluctuates under overwrites.
 */
const spaceHysteresis = 10;

function brickSpace(state: ClusterState, command: CommandOf<"brickSpace">): Applied {
  const { number, capacityBytes, usedBytes, full, pressure, health } = command;
  const brick = brickOf(state, number);
  if (brick === undefined) return unknownBrick(state, "note the space of", number);
  const same =
    brick.capacityBytes === capacityBytes &&
    brick.usedBytes === usedBytes &&
    brick.full === full &&
    (pressure === undefined || isDeepStrictEqual(brick.pressure, pressure)) &&
    isDeepStrictEqual(brick.health, health);
  if (same) return refuse(state, "no_change", `brick ${number}: its space is unchanged`);
  const { warnedPercent: before = 0, ...rest } = brick;
  const noted = { ...rest, capacityBytes, usedBytes, full, ...(pressure && { pressure }), health };
  const percent = 100 * usedShareOf([noted]);
  const warnedPercent = spaceThresholds.findLast(
    (threshold) => percent >= (threshold <= before ? threshold - spaceHysteresis : threshold),
  );
  const warned = { ...noted, ...(warnedPercent !== undefined && { warnedPercent }) };
  return done(withShedding(withBrick(state, warned), brick));
}

export function setVoter(state: ClusterState, command: CommandOf<"setVoter">): Applied {
  const { number, voter } = command;
  const brick = brickOf(state, number);
  if (brick === undefined) return unknownBrick(state, "set the vote of", number);
  if (brick.voter === voter) {
    return refuse(
      state,
      "no_change",
      `brick ${number} is already a ${voter ? "voter" : "non-voter"}`,
    );
  }
  return done(withBrick(state, { ...brick, voter }));
}

export function withBrick(state: ClusterState, brick: BrickRecord): ClusterState {
  return { ...state, bricks: { ...state.bricks, [brick.number]: brick } };
}

export function unknownBrick(state: ClusterState, action: string, number: BrickNumber): Applied {
  const known = Object.keys(state.bricks).join(", ");
  return refuse(state, "unknown", `cannot ${action} brick ${number}: the bricks are ${known}`);
}

export function otherBoot(state: ClusterState, brick: BrickRecord, boot: number): Applied {
  const message = `brick ${brick.number} is at boot ${brick.boot}, not ${boot}`;
  return refuse(state, "stale", message);
}
