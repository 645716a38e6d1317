import { z } from "zod";
import { brokenLinksMax } from "../../brick/cluster/broken-links.ts";
import { rebalanceModes, snapshotKinds } from "../../brick/cluster/cluster-state.ts";
import { restoreFaultMax } from "../../brick/cluster/restore.ts";
import { keyDomainMax } from "../../brick/crypt/key-file.ts";
import { chap, initiatorName, lun } from "./access-schema.ts";
import { accountCommands } from "./account-schema.ts";
import { backupCommands, backupDigest } from "./backup-schema.ts";
import { lossCommands } from "./loss-schema.ts";
import {
  journalRule,
  journalsMax,
  keepRule,
  point,
  snapshotIdsMax,
  snapshotVolumesMax,
} from "./snapshot-schema.ts";
import { fromStoredJson, toStoredJson } from "./stored-names.ts";
import { unitChange } from "./unit-change-schema.ts";
import {
  address,
  failureDomain,
  machineName,
  reachableAddress,
  snapshotName,
  volumeName,
} from "./values.ts";
import { wrongValuesText } from "./wrong-values.ts";

/**
 * The commands that change the cluster state, encoded as payloads of Raft entries. The leader
 * validates each command before it proposes it (proposals.ts), and every brick skips a committed
 * entry that is invalid.
 *
 * A command is JSON, so that fields may be added. A build that accepts values which older builds
 * would skip must raise `envelopeVersion`, or wait for a feature level: a brick that meets a newer
 * version stops rather than let its state diverge.
 */
const envelopeVersion = 1;

const byCharactersMax = 200;
const shardCountMax = 4096;
/** Replicas of a shard in one view, candidates included. */
export const replicasMax = 16;
export const commandBytesMax = 256 * 1024;
const keepDeletedMsMax = 365 * 24 * 3_600_000;
/** Most sessions that are remembered for one deleted volume. */
export const orphansPerVolumeMax = 256;
/** Why a deleted volume is destroyed: on request, after its retention time, or for free space. */
const destroyReasons = ["asked", "expired", "space"] as const;

const brickNumberRange = "bricks are numbered from 1 to 65535";
const brickNumber = z.number().int().min(1, brickNumberRange).max(65_535, brickNumberRange);
const counter = z.number().int().min(0).max(Number.MAX_SAFE_INTEGER);
const keyDomain = z.number().int().min(1).max(keyDomainMax);
const id128 = z.string().regex(/^[0-9a-f]{32}$/, "32 lower-case hex digits");
const replicas = z.array(brickNumber).max(replicasMax);
/** The brick that submits a command, and its boot number. */
const asker = z.object({ brick: brickNumber, boot: counter });
const uuids = z.array(id128).min(1).max(snapshotVolumesMax).readonly();
const name = volumeName;
const sessions = z.array(z.string().max(255)).max(orphansPerVolumeMax);

/** What a brick reports about itself. */
const brickFacts = {
  uuid: id128,
  boot: counter,
  /** Random for each start. Two running copies of one store share the boot number, but not this. */
  incarnation: z.string().max(64),
  peerAddress: reachableAddress,
  portalAddress: address,
  apiAddress: reachableAddress,
  domain: failureDomain,
  machine: z.object({ name: machineName, kernel: id128 }).optional(),
  capacityBytes: counter,
};

export const spacePressure = z.object({
  reserveBytes: counter,
  storedBytes: counter,
  releasedBytes: counter,
  hiddenBytes: counter,
  lastSweptBytes: counter,
  short: z.boolean(),
  throttled: z.boolean(),
  reclaiming: z.boolean(),
  outOfSpace: z.boolean(),
  counting: z.boolean().optional(),
});

/** A brick's health since its start. */
export const brickHealth = z.object({
  /** The number of corrupt chunks that the brick has found. */
  corruptChunks: counter,
  /** The number of shards that the brick leads in which lost copies are still to be rebuilt. */
  repairPending: counter,
  /** The number of encrypted volumes whose keys the brick lacks. */
  keysLacking: counter,
  brokenLinks: z.array(brickNumber).max(brokenLinksMax).readonly(),
  isStarved: z.boolean(),
});

const command = z.discriminatedUnion("type", [
  /** The first command of every cluster. It creates brick 1 as the only replica of every shard. */
  z.object({
    type: z.literal("initCluster"),
    clusterId: id128,
    shardCount: z.number().int().min(1).max(shardCountMax),
    /** The number of shards over which a volume and its clones are spread. */
    shardSpan: z.number().int().min(1).max(shardCountMax),
    /** The cluster's initial feature level. */
    level: z.number().int().min(1),
    ...brickFacts,
  }),
  z.object({ type: z.literal("advanceTime"), toMs: counter }),
  z.object({
    type: z.literal("addJoinToken"),
    id: z.string().min(1).max(64),
    hash: z.string().regex(/^[0-9a-f]{64}$/, "64 lower-case hex digits (SHA-256)"),
    lifeMs: counter.max(365 * 24 * 3600 * 1000),
  }),
  /** Assigns the brick its number. `tokenHash` is the SHA-256 of the token that it presented. */
  z.object({
    type: z.literal("joinBrick"),
    tokenId: z.string().max(64),
    tokenHash: z.string().max(64),
    uuid: id128,
    peerAddress: reachableAddress,
    portalAddress: address,
    apiAddress: reachableAddress,
    domain: failureDomain,
    capacityBytes: counter,
    /** A spare stores no data until another brick is lost. */
    spare: z.boolean(),
  }),
  /** Puts a spare into service although no brick was lost. */
  z.object({ type: z.literal("useSpare"), number: brickNumber }),
  /** Rebalancing has given the brick its share of the data. */
  z.object({ type: z.literal("brickGrown"), number: brickNumber }),
  /** All data of a drained or lost brick is fully replicated on other bricks. */
  z.object({ type: z.literal("dataMoved"), number: brickNumber }),
  z.object({ type: z.literal("setRebalance"), mode: z.enum(rebalanceModes) }),
  /** Records that a brick has started and is up. Its earlier boots no longer count. */
  z.object({
    type: z.literal("announceBrick"),
    number: brickNumber,
    ...brickFacts,
    /** The brick's log lost its tail: its replicas may lack entries that they acknowledged. */
    cut: z.boolean(),
    /** See `setBackBoot` of Lineage. Absent if the brick never started from an older copy. */
    setBackBoot: counter.optional(),
    /** The brick was `failed`, and has durably dropped its replicas of the map. */
    discarded: z.boolean(),
    /**
     * True if the leader has since heard a brick that kept running, which rules out a power loss.
     */
    witnessed: z.boolean(),
  }),
  /** A brick that started from an older copy of its folder has all its chunks again. */
  z.object({ type: z.literal("noteRefilled"), number: brickNumber, boot: counter }),
  /** Logs that a second copy of the brick was started at `address`, and refused. */
  z.object({ type: z.literal("noteClone"), number: brickNumber, address: reachableAddress }),
  /** The leader has heard a brick that kept running, so the cluster did not lose power. */
  z.object({ type: z.literal("witness") }),
  z.object({ type: z.literal("brickUp"), number: brickNumber, boot: counter }),
  /** The brick's lease under this boot has expired. */
  z.object({ type: z.literal("brickDown"), number: brickNumber, boot: counter }),
  z.object({ type: z.literal("brickFailed"), number: brickNumber }),
  z.object({ type: z.literal("drainBrick"), number: brickNumber, drain: z.boolean() }),
  z.object({
    type: z.literal("removeBrick"),
    number: brickNumber,
    /** The repair planner found all of the brick's chunks on enough other bricks. */
    drained: z.boolean(),
    /** The brick will not return, so its copies are rebuilt from the other bricks. */
    force: z.boolean(),
    /** Removes the brick even if it holds the last replica of a shard. */
    acceptLoss: z.boolean().optional(),
  }),
  z.object({
    type: z.literal("brickSpace"),
    number: brickNumber,
    capacityBytes: counter,
    usedBytes: counter,
    full: z.boolean(),
    pressure: spacePressure.optional(),
    health: brickHealth,
  }),
  /** Starts view `expect + 1` of a shard, if its current view is `expect`. */
  z.object({
    type: z.literal("changeView"),
    shard: counter,
    expect: counter,
    primary: brickNumber,
    members: replicas,
    candidates: replicas,
    transfer: z.boolean(),
    /** The candidates that reported in view `expect` that they have caught up. */
    completed: replicas,
    /** The old primary is up, and reported that it no longer answers in view `expect`. */
    released: z.boolean(),
    /** The primary has durably stored the merged log of the earlier views, under the new view. */
    recovery: z.boolean(),
  }),
  z.object({
    type: z.literal("setTransfer"),
    shard: counter,
    view: counter,
    transfer: z.boolean(),
  }),
  /** A brick found that its replica of the shard is damaged. */
  z.object({
    type: z.literal("markDamaged"),
    shard: counter,
    view: counter,
    brick: brickNumber,
  }),
  /** Starts epoch `expect + 1` of garbage collection, in which the shards mark live chunks. */
  z.object({ type: z.literal("beginGc"), expect: counter }),
  /** Every shard has finished marking in that epoch: the bricks may sweep. */
  z.object({ type: z.literal("finishGc"), epoch: counter }),
  z.object({
    type: z.literal("createVolume"),
    name,
    uuid: id128,
    sizeBytes: counter,
    copies: z.number().int(),
    degradedWrites: z.boolean(),
    /** The key domain that was reserved for the volume. Absent if the volume is not encrypted. */
    keyDomain: keyDomain.optional(),
    /** The backup to restore into the volume. Absent for an empty volume. */
    restore: z
      .object({ repository: id128, digest: backupDigest, backup: z.string().min(1).max(1024) })
      .optional(),
  }),
  /** The gateway reports the progress of a restore from a backup. */
  z.object({
    type: z.literal("noteRestore"),
    uuid: id128,
    epoch: counter,
    doneBytes: counter,
    fault: z.string().max(restoreFaultMax),
  }),
  /**
   * Reserves the number of a key. The key itself is then sent to the bricks, never through Raft.
   */
  z.object({ type: z.literal("reserveKeyDomain"), uuid: id128, check: id128 }),
  /** Gives the volume a new key during a cryptographic erase, and retires the old key. */
  z.object({ type: z.literal("rekeyVolume"), uuid: id128, keyDomain }),
  z.object({
    type: z.literal("resizeVolume"),
    name,
    sizeBytes: counter,
    /** Must be true for a smaller size, because the data beyond the new end is lost. */
    shrink: z.boolean(),
    /** The volume that was prepared for the shrink. Another volume may have its name by now. */
    uuid: id128.optional(),
  }),
  /** Changes how many bricks keep a copy of the volume's data. */
  z.object({ type: z.literal("protectVolume"), name, copies: z.number().int() }),
  /** All of the volume's data now has this many copies. */
  z.object({ type: z.literal("copiesMade"), uuid: id128, copies: counter }),
  /** Pins a full copy of the volume to the brick. Null removes the pin. */
  z.object({ type: z.literal("pinVolume"), name, brick: brickNumber.nullable() }),
  /** Takes the volume away from all hosts. */
  z.object({
    type: z.literal("deleteVolume"),
    uuid: id128,
    /** How long the volume and its snapshots can be restored. 0 destroys it at once. */
    keepMs: counter.max(keepDeletedMsMax),
    /** The initiator ports that use the volume, and will try to reconnect. */
    sessions,
  }),
  /** Renames the volume, and so its target. `sessions` is as in `deleteVolume`. */
  z.object({ type: z.literal("renameVolume"), uuid: id128, name, sessions }),
  /** Undeletes a volume under this name. */
  z.object({ type: z.literal("restoreVolume"), uuid: id128, name }),
  /** Destroys a deleted volume permanently. Its data becomes garbage, and its key is retired. */
  z.object({ type: z.literal("destroyVolume"), uuid: id128, why: z.enum(destroyReasons) }),
  /**
   * Starts a snapshot of the volumes under one new generation, which it returns. It is idempotent
   * by id, except that a pending snapshot starts again with another generation.
   */
  z.object({
    type: z.literal("beginSnapshot"),
    id: id128,
    /** "" for a recovery point. */
    name: snapshotName.or(z.literal("")),
    /** Absent means "named": a snapshot that a user took. */
    kind: z.enum(snapshotKinds).optional(),
    uuids,
    by: asker,
  }),
  /** All shards have started the new generation at one point in time. If not `ok`, it aborts. */
  z.object({
    type: z.literal("endSnapshot"),
    id: id128,
    /** The generation of the attempt to end. Absent means the latest attempt. */
    generation: counter.optional(),
    ok: z.boolean(),
  }),
  z.object({
    type: z.literal("deleteSnapshots"),
    ids: z.array(id128).min(1).max(snapshotIdsMax).readonly(),
    /** On request, by the schedule's retention rule, or for free space. */
    why: z.enum(["asked", "expired", "space"]),
  }),
  /** Forbids deleting the snapshot before `untilMs` on the leader's wall clock (ms since 1970). */
  z.object({ type: z.literal("lockSnapshot"), id: id128, untilMs: counter }),
  /** Creates a volume from a snapshot or recovery point of another volume. */
  z.object({
    type: z.literal("cloneVolume"),
    uuid: id128,
    name,
    from: point.extend({ uuid: id128 }),
    readOnly: z.boolean(),
  }),
  /** Reverts the volume to one of its snapshots or recovery points. */
  z.object({
    type: z.literal("rollbackVolume"),
    uuid: id128,
    to: point,
    /** A snapshot that was taken right before, so that the rollback can be undone. */
    undo: id128,
  }),
  /**
   * Snapshots the volumes together on a schedule, which replaces their earlier schedules. A null
   * rule only removes those. Existing snapshots are kept.
   */
  z.object({ type: z.literal("setSchedule"), uuids, keep: keepRule.nullable() }),
  /** A null rule removes the volume's journal with all its recovery points. */
  z.object({ type: z.literal("setJournal"), uuid: id128, journal: journalRule.nullable() }),
  /**
   * Drops expired recovery points. When free space is low, it also drops those older than
   * `beforeMs` (cluster time). Otherwise `beforeMs` is 0.
   */
  z.object({
    type: z.literal("trimJournals"),
    uuids: z.array(id128).min(1).max(journalsMax).readonly(),
    beforeMs: counter,
  }),
  /** Attaches the volume to a brick, if its attachment epoch is `expectEpoch` (0 if detached). */
  z.object({
    type: z.literal("attach"),
    uuid: id128,
    brick: brickNumber,
    boot: counter,
    expectEpoch: counter,
    /** The submitter. The current holder may hand its attachment to another brick. */
    by: asker,
  }),
  z.object({ type: z.literal("detach"), uuid: id128, epoch: counter }),
  /**
   * Changes the SCSI state that all portals share, such as reservations, and returns an outcome.
   */
  z.object({ type: z.literal("changeUnit"), uuid: id128, change: unitChange }),
  /** Adds a host or replaces its credentials. The secrets are already encrypted. */
  z.object({
    type: z.literal("setInitiator"),
    name: initiatorName,
    chap: chap.nullable(),
    /** Must be true to replace the credentials of an existing host. */
    replace: z.boolean().optional(),
  }),
  z.object({ type: z.literal("removeInitiator"), name: initiatorName }),
  z.object({
    type: z.literal("allowVolume"),
    name,
    initiator: initiatorName,
    /** The volume's LUN at the cluster's common target, or null if it has none there. */
    lun: lun.nullable(),
  }),
  z.object({ type: z.literal("denyVolume"), name, initiator: initiatorName }),
  /** Sets whether every host may use the volume without authentication. */
  z.object({ type: z.literal("openVolume"), name, open: z.boolean() }),
  /** Opens a volume with an empty access list to all hosts at loopback portals, like a new one. */
  z.object({ type: z.literal("allowLoopback"), name }),
  /** Null removes the CHAP credentials for discovery. */
  z.object({ type: z.literal("setDiscoveryChap"), chap: chap.nullable() }),
  /** Logs that a login replaced a session that had the same initiator name but another address. */
  z.object({
    type: z.literal("noteSharedName"),
    initiator: initiatorName,
    oldAddress: z.string().max(64),
    newAddress: z.string().max(64),
  }),
  ...accountCommands,
  ...backupCommands,
  ...lossCommands,
  /** Removes the bricks that a forced quorum has left out. */
  z.object({ type: z.literal("expelBricks"), bricks: z.array(brickNumber).max(1024).readonly() }),
  /** Logs that an expelled brick has run again. */
  z.object({ type: z.literal("noteExpelled"), number: brickNumber }),
  /** Raises the feature level to `expect + 1`, which every brick has reported that it supports. */
  z.object({ type: z.literal("raiseLevel"), expect: counter }),
  /** Copies a change of Raft's membership into the state. Raft uses only its own configuration. */
  z.object({ type: z.literal("setVoter"), number: brickNumber, voter: z.boolean() }),
]);

export type Command = z.infer<typeof command>;
export type CommandOf<Type extends Command["type"]> = Extract<Command, { type: Type }>;

/**
 * Only the Raft leader itself may propose these: they rest on what it alone has seen, such as the
 * reports in keepalives. `brickFailed` is not one of them, because the state itself says that the
 * brick is away, and since when.
 */
export const leaderOnly: ReadonlySet<Command["type"]> = new Set([
  "initCluster",
  "advanceTime",
  "announceBrick",
  "witness",
  "brickUp",
  "brickDown",
  "brickSpace",
  "brickGrown",
  "dataMoved",
  "copiesMade",
  "changeView",
  "setTransfer",
  "markDamaged",
  "restartShard",
  "expelBricks",
  "beginGc",
  "finishGc",
  "trimJournals",
  "raiseLevel",
  "setVoter",
]);

/**
 * Identifies one submission. A retry carries the same id, and is applied only once. `settled` is
 * the lowest sequence that the submitter still waits for; results below it are dropped.
 */
const commandId = z.object({
  brick: brickNumber,
  boot: counter,
  sequence: counter,
  settled: counter,
});
export type CommandId = z.infer<typeof commandId>;

const envelope = z.object({
  version: z.literal(envelopeVersion),
  id: commandId.nullable(),
  /** The leader's estimate of cluster time, or 0 if it has none. */
  timeMs: counter,
  /** The leader's wall clock and brick number, for the event log. Absent if unknown. */
  wallMs: counter.optional(),
  leader: brickNumber.optional(),
  /** Who requested the command and from where, for the event log. Absent if END itself did. */
  by: z.string().max(byCharactersMax).optional(),
  command,
});
export type Envelope = Omit<z.infer<typeof envelope>, "version">;

type EnvelopeDecode =
  | { ok: true; envelope: Envelope }
  /** Written by a newer END: this brick must be upgraded before it can go on. */
  | { ok: false; fault: { code: "newer_version"; message: string } }
  /**
   * No brick can apply the entry. `wallMs` is when it was proposed, or 0 if that is unreadable.
   * `values` describes the invalid values without the command's internal name, for operators.
   */
  | { ok: false; fault: { code: "malformed"; message: string; wallMs: number; values?: string } };

export function encodeEnvelope(value: Envelope): Buffer {
  return Buffer.from(toStoredJson({ version: envelopeVersion, ...value }));
}

export function decodeEnvelope(bytes: Buffer): EnvelopeDecode {
  if (bytes.length > commandBytesMax) {
    return malformed(`a command of ${bytes.length} bytes; at most ${commandBytesMax}`);
  }
  let json: unknown;
  try {
    json = fromStoredJson(bytes.toString("utf8"));
  } catch (error) {
    return malformed(`a command that is no JSON: ${String(error)}`);
  }
  if (!isObject(json) || typeof json.version !== "number") {
    return malformed("a command without a version number");
  }
  const version = json.version;
  if (version > envelopeVersion) {
    return newer(`command version ${version}; this brick knows up to ${envelopeVersion}`);
  }
  const kind = isObject(json.command) ? json.command.type : undefined;
  if (typeof kind === "string" && !commandTypes.has(kind)) {
    return newer(`command "${kind}" is not known to this brick; upgrade it`);
  }
  const checked = envelope.safeParse(json);
  if (!checked.success) {
    const wallMs = counter.safeParse(json.wallMs).data ?? 0;
    const what = typeof kind === "string" ? kind : "a command";
    const values = wrongValuesText(checked.error, json, hiddenFields);
    return {
      ok: false,
      fault: { code: "malformed", message: `${what}: ${values}`, wallMs, values },
    };
  }
  const { version: _version, ...rest } = checked.data;
  return { ok: true, envelope: rest };
}

const commandTypes: ReadonlySet<string> = new Set(
  command.options.map((option) => option.shape.type.value),
);

/** Error messages never show the values of these fields, which are secrets or their hashes. */
const hiddenFields: ReadonlySet<unknown> = new Set([
  "hash",
  "tokenHash",
  "sealed",
  "sealedKey",
  "fingerprint",
]);

function malformed(message: string, wallMs = 0): EnvelopeDecode {
  return { ok: false, fault: { code: "malformed", message, wallMs } };
}

function newer(message: string): EnvelopeDecode {
  return { ok: false, fault: { code: "newer_version", message } };
}

function isObject(value: unknown): value is Record<string, unknown> {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}
