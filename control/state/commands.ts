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
 * The commands that change the cluster state, as payloads of Raft entries. This file alone defines
 * their form: the leader checks each command before it proposes it (proposals.ts), and every
 * brick skips a committed entry that breaks a rule.
 *
 * A command is JSON, so that fields may be added. A build that accepts values which older builds
 * would skip must raise `envelopeVersion`, or wait for a feature level: a brick that meets a newer
 * version stops rather than let its state differ from the others'.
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
/**
 * Why a deleted volume is destroyed: an operator asked for it, its time is over, or space is short.
 */
const destroyReasons = ["asked", "expired", "space"] as const;

const brickNumberRange = "bricks are numbered from 1 to 65535";
const brickNumber = z.number().int().min(1, brickNumberRange).max(65_535, brickNumberRange);
const counter = z.number().int().min(0).max(Number.MAX_SAFE_INTEGER);
const keyDomain = z.number().int().min(1).max(keyDomainMax);
const id128 = z.string().regex(/^[0-9a-f]{32}$/, "32 lower-case hex digits");
const replicas = z.array(brickNumber).max(replicasMax);
/** A brick, and its start that asks for something. */
const asker = z.object({ brick: brickNumber, boot: counter });
const uuids = z.array(id128).min(1).max(snapshotVolumesMax).readonly();
const name = volumeName;
const sessions = z.array(z.string().max(255)).max(orphansPerVolumeMax);

/** What a brick reports about itself. */
const brickFacts = {
  uuid: id128,
  boot: counter,
  /** Random per start: two started copies of one store share the boot number, but not this. */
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
  /** Chunks that it found damaged. */
  corruptChunks: counter,
  /**
   * Shards that it leads, and in which it still has to restore copies that left or lost bricks had.
   */
  repairPending: counter,
  /** Encrypted volumes whose keys it lacks. */
  keysLacking: counter,
  brokenLinks: z.array(brickNumber).max(brokenLinksMax).readonly(),
  isStarved: z.boolean(),
});

const command = z.discriminatedUnion("type", [
  /** The first command of every cluster: makes brick 1, which leads every shard alone. */
  z.object({
    type: z.literal("initCluster"),
    clusterId: id128,
    shardCount: z.number().int().min(1).max(shardCountMax),
    /** Over how many of them a family of branches is spread. */
    shardSpan: z.number().int().min(1).max(shardCountMax),
    /** The feature level that the cluster begins at. */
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
  /** Gives the brick its number. `tokenHash` is the SHA-256 of the token that was shown. */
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
    /** It takes no data until another brick is lost. */
    spare: z.boolean(),
  }),
  /** The spare brick takes data from now on, though none was lost. */
  z.object({ type: z.literal("useSpare"), number: brickNumber }),
  /** The brick has its share of the data. */
  z.object({ type: z.literal("brickGrown"), number: brickNumber }),
  /** The data of a drained or lost brick have all their copies on other bricks. */
  z.object({ type: z.literal("dataMoved"), number: brickNumber }),
  z.object({ type: z.literal("setRebalance"), mode: z.enum(rebalanceModes) }),
  /**
   * A brick's process has started: from now on only this boot counts. It was heard, so it is up.
   */
  z.object({
    type: z.literal("announceBrick"),
    number: brickNumber,
    ...brickFacts,
    /** The brick's log lost its tail: its replicas may lack entries that they acknowledged. */
    cut: z.boolean(),
    /** See `setBackBoot` of Lineage; absent: it never was an older copy. */
    setBackBoot: counter.optional(),
    /** The brick was `failed`, and has durably dropped its replicas of the map. */
    discarded: z.boolean(),
    /** Another brick that ran before has been heard since. */
    witnessed: z.boolean(),
  }),
  /** The brick was an older copy, and has every chunk again that the map expects there. */
  z.object({ type: z.literal("noteRefilled"), number: brickNumber, boot: counter }),
  /**
   * A second copy of the brick was started at that address, and refused. It only makes an event.
   */
  z.object({ type: z.literal("noteClone"), number: brickNumber, address: reachableAddress }),
  /** A brick that ran before the unwitnessed ones started has been heard. */
  z.object({ type: z.literal("witness") }),
  z.object({ type: z.literal("brickUp"), number: brickNumber, boot: counter }),
  /** Only from the Raft leader, after the brick's lease under this boot has ended. */
  z.object({ type: z.literal("brickDown"), number: brickNumber, boot: counter }),
  z.object({ type: z.literal("brickFailed"), number: brickNumber }),
  z.object({ type: z.literal("drainBrick"), number: brickNumber, drain: z.boolean() }),
  z.object({
    type: z.literal("removeBrick"),
    number: brickNumber,
    /** The repair planner found every chunk of it on enough other bricks. */
    drained: z.boolean(),
    /** It will not come back: its copies are made anew from the others. */
    force: z.boolean(),
    /** Even if it has the last replica of a shard; absent: refused then. */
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
  /** View expect + 1 of a shard, if its view is `expect`. */
  z.object({
    type: z.literal("changeView"),
    shard: counter,
    expect: counter,
    primary: brickNumber,
    members: replicas,
    candidates: replicas,
    transfer: z.boolean(),
    /** Candidates of `expect` that reported, in that view, to be complete. */
    completed: replicas,
    /** The old primary is up, and reported that it no longer answers in view `expect`. */
    released: z.boolean(),
    /** The primary holds the merged log of the chain, durably, under view expect + 1. */
    recovery: z.boolean(),
  }),
  z.object({
    type: z.literal("setTransfer"),
    shard: counter,
    view: counter,
    transfer: z.boolean(),
  }),
  /** A brick found its replica of the shard damaged, in that view. */
  z.object({
    type: z.literal("markDamaged"),
    shard: counter,
    view: counter,
    brick: brickNumber,
  }),
  /** Begins epoch expect + 1 of garbage collection: the shards mark what they refer to. */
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
    /** The domain of the key that was reserved for it; absent: it is not encrypted. */
    keyDomain: keyDomain.optional(),
    /** The backup that it begins with, as in its record; absent: it is empty. */
    restore: z
      .object({ repository: id128, digest: backupDigest, backup: z.string().min(1).max(1024) })
      .optional(),
  }),
  /** How much of its backup is in the volume, as its gateway says. */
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
  /** The erased volume is encrypted with this domain's key from now on; its old one is retired. */
  z.object({ type: z.literal("rekeyVolume"), uuid: id128, keyDomain }),
  z.object({
    type: z.literal("resizeVolume"),
    name,
    sizeBytes: counter,
    /** Without it a smaller size is refused: what lies beyond the new end would be lost. */
    shrink: z.boolean(),
    /** The volume that was prepared for the shrink. Its name may have gone to another one since. */
    uuid: id128.optional(),
  }),
  /** Changes how many bricks keep a copy of the volume's data. */
  z.object({ type: z.literal("protectVolume"), name, copies: z.number().int() }),
  /** All its data have that many copies now. */
  z.object({ type: z.literal("copiesMade"), uuid: id128, copies: counter }),
  /** That brick keeps a full copy of the volume from now on; null: none does. */
  z.object({ type: z.literal("pinVolume"), name, brick: brickNumber.nullable() }),
  /** No initiator may use the volume from here on. */
  z.object({
    type: z.literal("deleteVolume"),
    uuid: id128,
    /** How long it can be restored, with its snapshots; 0: it has none, and goes at once. */
    keepMs: counter.max(keepDeletedMsMax),
    /** Initiator ports that use it, and will look for it again. */
    sessions,
  }),
  /** Gives the volume another name, and with it another target. `sessions`: as above. */
  z.object({ type: z.literal("renameVolume"), uuid: id128, name, sessions }),
  /** The deleted volume is there again, under this name. */
  z.object({ type: z.literal("restoreVolume"), uuid: id128, name }),
  /** Destroys a deleted volume for good: its data become garbage, and its key is retired. */
  z.object({ type: z.literal("destroyVolume"), uuid: id128, why: z.enum(destroyReasons) }),
  /**
   * Begins a snapshot of the volumes, all under one new generation, which it answers. The same id
   * is the same snapshot. While that is being taken it begins anew, with another generation.
   */
  z.object({
    type: z.literal("beginSnapshot"),
    id: id128,
    /** Recovery points of journals have none: "". */
    name: snapshotName.or(z.literal("")),
    /** Absent: a person named it. */
    kind: z.enum(snapshotKinds).optional(),
    uuids,
    by: asker,
  }),
  /**
   * The shards have begun the new generation at one recovery point; not `ok`: there is no snapshot.
   */
  z.object({
    type: z.literal("endSnapshot"),
    id: id128,
    /** Absent: whatever the last try was. */
    generation: counter.optional(),
    ok: z.boolean(),
  }),
  z.object({
    type: z.literal("deleteSnapshots"),
    ids: z.array(id128).min(1).max(snapshotIdsMax).readonly(),
    /** Whether a person asked for it, the schedule has newer ones, or space is short. */
    why: z.enum(["asked", "expired", "space"]),
  }),
  /** Nobody can delete it before that time of the leader's wall clock, in ms since 1970. */
  z.object({ type: z.literal("lockSnapshot"), id: id128, untilMs: counter }),
  /** Makes a volume that begins as another one was at a point: a snapshot, or a recovery point. */
  z.object({
    type: z.literal("cloneVolume"),
    uuid: id128,
    name,
    from: point.extend({ uuid: id128 }),
    readOnly: z.boolean(),
  }),
  /** The volume is again as it was at a point. */
  z.object({
    type: z.literal("rollbackVolume"),
    uuid: id128,
    to: point,
    /** A snapshot that was taken right before, so that the rollback can be undone. */
    undo: id128,
  }),
  /**
   * The volumes get snapshots by themselves from now on, all at one recovery point; null: they get
   * none. Ends the schedules that they had. Their snapshots stay.
   */
  z.object({ type: z.literal("setSchedule"), uuids, keep: keepRule.nullable() }),
  /** null: the volume has no journal any more, and its recovery points are gone. */
  z.object({ type: z.literal("setJournal"), uuid: id128, journal: journalRule.nullable() }),
  /**
   * Drops recovery points that are not to be kept any longer. With `beforeMs`, a cluster time, also
   * those that are older, because space is short; 0: there is enough.
   */
  z.object({
    type: z.literal("trimJournals"),
    uuids: z.array(id128).min(1).max(journalsMax).readonly(),
    beforeMs: counter,
  }),
  /** Takes the attachment, if its present epoch is `expectEpoch` (0: it has none). */
  z.object({
    type: z.literal("attach"),
    uuid: id128,
    brick: brickNumber,
    boot: counter,
    expectEpoch: counter,
    /** The brick and boot that ask: the holder may give its attachment to another brick. */
    by: asker,
  }),
  z.object({ type: z.literal("detach"), uuid: id128, epoch: counter }),
  /** A device server's request on the SCSI state that all portals share; answers an outcome. */
  z.object({ type: z.literal("changeUnit"), uuid: id128, change: unitChange }),
  /** The secrets are sealed before they come here. */
  z.object({
    type: z.literal("setInitiator"),
    name: initiatorName,
    chap: chap.nullable(),
    /** Replaces the credentials of a known initiator; absent: it must be new. */
    replace: z.boolean().optional(),
  }),
  z.object({ type: z.literal("removeInitiator"), name: initiatorName }),
  z.object({
    type: z.literal("allowVolume"),
    name,
    initiator: initiatorName,
    /** Its LUN in the cluster's common target; null: none. */
    lun: lun.nullable(),
  }),
  z.object({ type: z.literal("denyVolume"), name, initiator: initiatorName }),
  /** Whether every initiator may use it, without proof. */
  z.object({ type: z.literal("openVolume"), name, open: z.boolean() }),
  /**
   * Opens the volume to every initiator at loopback portals, as when it was new. No initiator may
   * be named for it.
   */
  z.object({ type: z.literal("allowLoopback"), name }),
  /** null: discovery has no credentials of its own. */
  z.object({ type: z.literal("setDiscoveryChap"), chap: chap.nullable() }),
  /** A login has ended the same initiator's session from another address. It makes an event. */
  z.object({
    type: z.literal("noteSharedName"),
    initiator: initiatorName,
    oldAddress: z.string().max(64),
    newAddress: z.string().max(64),
  }),
  ...accountCommands,
  ...backupCommands,
  ...lossCommands,
  /** Removes the bricks that a forced quorum has given up. */
  z.object({ type: z.literal("expelBricks"), bricks: z.array(brickNumber).max(1024).readonly() }),
  /** Such a brick has run again. It makes an event. */
  z.object({ type: z.literal("noteExpelled"), number: brickNumber }),
  /** Feature level expect + 1: every brick has said that it knows it. */
  z.object({ type: z.literal("raiseLevel"), expect: counter }),
  /** Mirrors Raft's own configuration, which is what counts for Raft. */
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
 * Names one submission for good: a retry carries the same id, and is applied once. `settled` is
 * the lowest sequence that the submitter still waits for; results below it are forgotten.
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
  /** The leader's estimate of the cluster's time; 0 when it has none to give. */
  timeMs: counter,
  /** For the event log: the leader's wall clock, and which brick it is. Absent: not known. */
  wallMs: counter.optional(),
  leader: brickNumber.optional(),
  /** Who asked for it, and from where: also for the event log. Absent: END itself did. */
  by: z.string().max(byCharactersMax).optional(),
  command,
});
export type Envelope = Omit<z.infer<typeof envelope>, "version">;

type EnvelopeDecode =
  | { ok: true; envelope: Envelope }
  /** Written by a newer END: this brick must be upgraded before it can go on. */
  | { ok: false; fault: { code: "newer_version"; message: string } }
  /**
   * No brick can apply it. `wallMs`: when it was proposed; 0: that cannot be read either. `values`:
   * what is wrong with its values, for an operator, who does not know the names of commands.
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

/** Proofs and secrets are never shown. */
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
