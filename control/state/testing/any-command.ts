import * as fc from "fast-check";
import { mirrorSettingsDefault } from "../../../brick/cluster/records/mirrors.ts";
import type { Command, CommandOf } from "../commands.ts";
import { selectorId } from "../schedules/selector-commands.ts";
import { announcement, exampleRepository, facts, uuid } from "./test-cluster.ts";
import { unitChanges } from "./unit-changes.ts";

/** Example commands of every type: valid for a small cluster, or with edge and invalid values. */

export const exampleVolume = { name: "example", uuid: uuid(50) } as const;
const repository = exampleRepository.id;
const restoring = { name: "restoring", uuid: uuid(53) } as const;
const host = "iqn.2026-11.example:host";
const nexus = { initiatorPort: `${host},i,0x00023d000001`, targetPort: 1 };
const by = { brick: 1, boot: 1 };
const digest = "a".repeat(64);
const secretId = "ab".repeat(8);
const site = { addresses: ["10.1.0.1:3280"], sealed: "ab".repeat(68) };
const password = { salt: "d".repeat(32), hash: digest };
const chap = {
  user: "host",
  secret: { sealed: "ab".repeat(44), fingerprint: "c".repeat(32) },
  weakest: "sha256",
  mutual: null,
} as const;

const mirror = { id: uuid(70), name: "db", site: uuid(71), settings: mirrorSettingsDefault };
const member = { id: uuid(72), isRemoteSync: false };
const served = { id: mirror.id, epoch: 1 };
const withSnapshot = { ...served, revision: 1, snapshot: uuid(73) };
const session = [1, 1] as const;

type Examples = { readonly [Type in Command["type"]]: readonly CommandOf<Type>[] };

const examples: Examples = {
  initCluster: [
    {
      type: "initCluster",
      clusterId: uuid(9),
      shardCount: 4,
      shardSpan: 1,
      level: 1,
      ...facts(1, 1),
    },
  ],
  setMirror: [
    {
      type: "setMirror",
      ...mirror,
      members: [{ ...member, uuid: exampleVolume.uuid }],
      compareAll: false,
    },
  ],
  followMirror: [
    {
      type: "followMirror",
      ...mirror,
      term: 1,
      session,
      members: [{ ...member, sizeBytes: 2 ** 30 }],
    },
  ],
  createMirrorVolume: [
    {
      type: "createMirrorVolume",
      mirror: mirror.id,
      session,
      member,
      volume: { name: "copy", uuid: uuid(74), sizeBytes: 2 ** 30, copies: 2, degradedWrites: true },
    },
  ],
  setMirrorTask: [{ type: "setMirrorTask", id: mirror.id, task: "handOver", term: 1 }],
  noteSplitBrain: [{ type: "noteSplitBrain", id: mirror.id, term: 2, isServing: true }],
  deleteMirror: [{ type: "deleteMirror", id: mirror.id }],
  beginResync: [{ type: "beginResync", ...withSnapshot, session }],
  endResync: [{ type: "endResync", ...served, session, syncedMs: 1000 }],
  advanceBookmark: [
    { type: "advanceBookmark", ...withSnapshot, isProtected: true, syncedMs: 1000 },
  ],
  unprotectMirror: [{ type: "unprotectMirror", ...served, revision: 1 }],
  endSplitBrain: [{ type: "endSplitBrain", ...served }],
  dropMirrorSnapshot: [{ type: "dropMirrorSnapshot", ...served, dropped: uuid(73) }],
  abandonFailover: [{ type: "abandonFailover", ...served, revision: 1 }],
  offerVolumes: [
    { type: "offerVolumes", site: mirror.site, uuids: [exampleVolume.uuid], withdraw: false },
  ],
  adoptMirrorVolume: [
    {
      type: "adoptMirrorVolume",
      ...{ mirror: mirror.id, session, member: { ...member, nameThere: exampleVolume.name } },
      ...{ sizeBytes: 2 ** 30, isEncrypted: false, adoption: uuid(75) },
    },
  ],
  renameMirrorVolumes: [
    { type: "renameMirrorVolumes", mirror: mirror.id, session, uuids: [uuid(74)] },
  ],
  promoteMirror: [{ type: "promoteMirror", ...withSnapshot }],
  demoteMirror: [{ type: "demoteMirror", ...withSnapshot, isHandedOver: true }],
  createProject: [
    { type: "createProject", name: "lab", volumesMax: 2 },
    { type: "createProject", name: "home" },
  ],
  changeProject: [{ type: "changeProject", name: "lab", volumesMax: null, snapshotsMax: 100 }],
  moveVolume: [{ type: "moveVolume", name: exampleVolume.name, project: "lab" }],
  deleteProject: [{ type: "deleteProject", name: "lab" }],
  advanceTime: [{ type: "advanceTime", toMs: 1000 }],
  addJoinToken: [{ type: "addJoinToken", id: "token", hash: digest, lifeMs: 60_000 }],
  joinBrick: [
    { type: "joinBrick", tokenId: "token", tokenHash: digest, ...facts(4, 0), spare: false },
  ],
  beginRotation: [{ type: "beginRotation", without: [] }],
  drawSecret: [{ type: "drawSecret", id: secretId, recipients: [1, 2, 3] }],
  switchSecret: [{ type: "switchSecret", id: secretId, previous: "ab".repeat(68) }],
  reseal: [{ type: "reseal", id: secretId, credentials: [{ name: host, chap }], sealedKey: "ab" }],
  confirmSecret: [{ type: "confirmSecret", id: secretId, number: 1 }],
  noteKeyShown: [{ type: "noteKeyShown", id: "" }],
  setSiteAddress: [{ type: "setSiteAddress", number: 1, siteAddress: "10.0.0.1:3280" }],
  addSiteToken: [{ type: "addSiteToken", id: uuid(80), name: "oslo", lifeMs: 60_000 }],
  addSite: [
    { type: "addSite", ...site, id: uuid(80), name: "oslo", clusterId: uuid(82), side: 1 },
    { type: "addSite", ...site, id: uuid(81), name: "rome", clusterId: uuid(83), side: 2 },
  ],
  changeSite: [
    { type: "changeSite", id: uuid(81), name: "bern", quotaBytes: 2 ** 30, mayTakeOver: false },
  ],
  fenceSiteBricks: [
    { type: "fenceSiteBricks", id: uuid(81), expelled: { bricks: [3], proof: "a".repeat(64) } },
  ],
  removeSite: [{ type: "removeSite", id: uuid(81) }],
  addReceiver: [
    {
      type: "addReceiver",
      id: uuid(90),
      name: "ops",
      kind: "slack",
      afterMs: 120_000,
      sealed: site.sealed,
    },
  ],
  removeReceiver: [{ type: "removeReceiver", name: "ops" }],
  noteMessage: [
    {
      type: "noteMessage",
      id: uuid(90),
      sentCount: 1,
      announced: [
        { code: "brick_down", subject: "brick 2", severity: "warning", what: "brick 2 is down" },
      ],
    },
  ],
  noteDelivery: [{ type: "noteDelivery", id: uuid(90), why: "it answered HTTP 500" }],
  useSpare: [{ type: "useSpare", number: 3 }],
  beginRebalance: [{ type: "beginRebalance", number: 3 }],
  endRebalance: [{ type: "endRebalance", number: 3 }],
  dataMoved: [{ type: "dataMoved", number: 3 }],
  setSettings: [{ type: "setSettings", backgroundPercent: 25, lostAfterSeconds: 3600 }],
  setRebalance: [{ type: "setRebalance", mode: "off" }],
  announceBrick: [announcement(2, 2) as CommandOf<"announceBrick">],
  ruleOutPowerLoss: [{ type: "ruleOutPowerLoss" }],
  brickUp: [{ type: "brickUp", number: 2, boot: 1 }],
  brickDown: [{ type: "brickDown", number: 2, boot: 1 }],
  beginStop: [{ type: "beginStop", number: 2, boot: 1 }],
  endStop: [{ type: "endStop", number: 2, boot: 1 }],
  setImpairment: [{ type: "setImpairment", number: 2, boot: 1, impairment: "slow" }],
  beginRebuild: [{ type: "beginRebuild", number: 2 }],
  noteDiskFailure: [{ type: "noteDiskFailure", number: 2, boot: 1 }],
  brickFailed: [{ type: "brickFailed", number: 2 }],
  drainBrick: [{ type: "drainBrick", number: 3, drain: true }],
  removeBrick: [{ type: "removeBrick", number: 3, drained: true, force: true }],
  brickSpace: [
    {
      type: "brickSpace",
      number: 2,
      capacityBytes: 2 ** 40,
      usedBytes: 2 ** 30,
      full: false,
      health: {
        corruptChunks: 1,
        repairPending: 2,
        keysLacking: 0,
        brokenLinks: [2],
        isStarved: true,
      },
    },
  ],
  changeView: [
    {
      type: "changeView",
      shard: 0,
      expect: 1,
      primary: 1,
      members: [1],
      candidates: [2],
      transfer: true,
      completed: [],
      released: false,
      recovery: false,
    },
  ],
  setTransfer: [{ type: "setTransfer", shard: 0, view: 2, transfer: false }],
  expelBricks: [{ type: "expelBricks", bricks: [3, 9] }],
  noteExpelled: [{ type: "noteExpelled", number: 3 }],
  beginLossCheck: [{ type: "beginLossCheck" }],
  noteLossCheck: [
    { type: "noteLossCheck", shard: 0, view: 1, round: 0, loss: null },
    {
      type: "noteLossCheck",
      shard: 0,
      view: 1,
      round: 0,
      loss: {
        chunks: 1,
        branches: [
          {
            branch: 1,
            present: { bytes: 512, ranges: [[0, 512]] },
            past: { bytes: 0, ranges: [] },
            generations: [2],
            isInJournal: false,
          },
        ],
        isPartial: false,
      },
    },
  ],
  restartShard: [{ type: "restartShard", shard: 0 }],
  noteFallback: [
    { type: "noteFallback", shard: 0, view: 2, logEnd: null },
    {
      type: "noteFallback",
      shard: 0,
      view: 2,
      logEnd: { op: 1, starts: [{ view: 1, lastOp: 0 }] },
    },
  ],
  markDamaged: [{ type: "markDamaged", shard: 0, view: 1, brick: 1 }],
  beginGc: [{ type: "beginGc", expect: 0 }],
  skipShards: [{ type: "skipShards", expect: 0, shards: [0] }],
  checkGc: [{ type: "checkGc", epoch: 1, shards: 4 }],
  recheckGc: [{ type: "recheckGc", epoch: 1, doubted: [2] }],
  beginFlattening: [{ type: "beginFlattening", uuid: exampleVolume.uuid }],
  noteFlattened: [{ type: "noteFlattened", branch: 1, shard: 0 }],
  finishGc: [{ type: "finishGc", epoch: 1, shards: 4 }],
  createVolume: [
    {
      type: "createVolume",
      name: "disk1",
      uuid: uuid(51),
      sizeBytes: 2 ** 30,
      copies: 2,
      degradedWrites: true,
    },
    {
      type: "createVolume",
      ...restoring,
      sizeBytes: 2 ** 30,
      copies: 2,
      degradedWrites: true,
      restore: { repository, digest, backup: "backup" },
    },
  ],
  acceptRestoreLoss: [{ type: "acceptRestoreLoss", uuid: restoring.uuid }],
  noteRestore: [
    {
      type: "noteRestore",
      uuid: restoring.uuid,
      epoch: 0,
      doneBytes: 2 ** 20,
      fault: "away",
      damage: { ranges: [[2 ** 20, 2 ** 21]], passedBytes: 2 ** 22 },
    },
    { type: "noteRestore", uuid: restoring.uuid, epoch: 0, doneBytes: 2 ** 30, fault: "" },
  ],
  reserveKeyDomain: [
    { type: "reserveKeyDomain", uuid: uuid(51), check: uuid(7) },
    { type: "reserveKeyDomain", uuid: uuid(63), check: uuid(7) },
  ],
  rekeyVolume: [{ type: "rekeyVolume", uuid: exampleVolume.uuid, keyDomain: 1 }],
  resizeVolume: [
    { type: "resizeVolume", name: exampleVolume.name, sizeBytes: 2 ** 31, shrink: true },
  ],
  protectVolume: [{ type: "protectVolume", name: exampleVolume.name, copies: 3 }],
  endClassMoves: [{ type: "endClassMoves", upTo: 100 }],
  copiesMade: [{ type: "copiesMade", uuid: exampleVolume.uuid, copies: 3 }],
  noteUsedSpace: [{ type: "noteUsedSpace", used: [{ name: "lab", usedBytes: 4096 }] }],
  averageContributions: [{ type: "averageContributions" }],
  limitVolume: [{ type: "limitVolume", name: exampleVolume.name, iops: 2000, bytesPerSecond: 0 }],
  labelVolume: [
    { type: "labelVolume", name: exampleVolume.name, set: { pin: "a" }, remove: ["backup"] },
  ],
  pinVolume: [{ type: "pinVolume", name: exampleVolume.name, brick: 1 }],
  deleteVolume: [
    { type: "deleteVolume", uuid: uuid(51), keepMs: 1000, sessions: [nexus.initiatorPort] },
  ],
  renameVolume: [
    { type: "renameVolume", uuid: uuid(51), name: "disk3", sessions: [nexus.initiatorPort] },
  ],
  restoreVolume: [{ type: "restoreVolume", uuid: uuid(51), name: "disk2" }],
  destroyVolume: [{ type: "destroyVolume", uuid: uuid(51), why: "asked" }],
  createRepository: [
    {
      type: "createRepository",
      ...exampleRepository,
      name: "second",
      id: uuid(63),
      address: "/srv/backup",
      keyDomain: 3,
    },
  ],
  confirmRepository: [{ type: "confirmRepository", id: repository }],
  changeRepository: [
    {
      type: "changeRepository",
      id: repository,
      address: "/srv/moved",
      endpoint: "",
      region: "eu",
      rateBytes: 2 ** 20,
      brick: 1,
      sealed: "bmV3",
    },
  ],
  noteBackupGone: [
    { type: "noteBackupGone", repository, uuid: repository, snapshot: repository, older: null },
  ],
  noteAlteration: [{ type: "noteAlteration", id: repository, text: "a pack is not authentic" }],
  countBackups: [
    {
      type: "countBackups",
      repository,
      snapshot: repository,
      counts: [
        { uuid: repository, count: 1 },
        { uuid: exampleVolume.uuid, deleting: repository },
      ],
    },
  ],
  noteRepository: [{ type: "noteRepository", id: repository, damagedCount: 1 }],
  setBackupSchedule: [
    {
      type: "setBackupSchedule",
      uuids: [exampleVolume.uuid],
      repository,
      rule: { everyMs: 3_600_000, keep: { daily: 7 } },
    },
  ],
  setSelectorSchedule: [
    { type: "setSelectorSchedule", selector: { label: "tier=gold" }, keep: { daily: 7 } },
    {
      type: "setSelectorSchedule",
      selector: {},
      keep: { daily: 7 },
      backup: { repository, everyMs: 3_600_000 },
    },
  ],
  queueVolumes: [{ type: "queueVolumes", id: selectorId({}), repository, begunMs: 0 }],
  unqueueBackups: [{ type: "unqueueBackups", repository }],
  beginBackup: [
    {
      type: "beginBackup",
      id: uuid(61),
      repository,
      snapshot: uuid(62),
      uuids: [exampleVolume.uuid],
      scheduled: true,
    },
  ],
  beginSnapshot: [
    { type: "beginSnapshot", id: uuid(70), name: "monday", uuids: [exampleVolume.uuid], by },
    {
      type: "beginSnapshot",
      id: uuid(71),
      name: "",
      kind: "recoveryPoint",
      uuids: [exampleVolume.uuid],
      by,
    },
    {
      type: "beginSnapshot",
      id: uuid(62),
      name: "backup-1",
      kind: "backup",
      uuids: [exampleVolume.uuid],
      by,
    },
  ],
  endSnapshot: [
    { type: "endSnapshot", id: uuid(70), ok: true },
    { type: "endSnapshot", id: uuid(62), ok: true },
  ],
  skipBackup: [{ type: "skipBackup", id: uuid(61), uuid: uuid(51), fault: "data are lost" }],
  noteBackupFault: [{ type: "noteBackupFault", id: uuid(61), fault: "access denied" }],
  endBackup: [
    {
      type: "endBackup",
      id: uuid(61),
      backups: [{ uuid: exampleVolume.uuid, digest }],
      sentBytes: 2 ** 30,
    },
  ],
  forgetRepository: [{ type: "forgetRepository", id: repository }],
  cloneVolume: [
    {
      type: "cloneVolume",
      uuid: uuid(52),
      name: "clone",
      from: { uuid: exampleVolume.uuid, branch: 1, generation: 2 },
      readOnly: false,
    },
  ],
  rollbackVolume: [
    {
      type: "rollbackVolume",
      uuid: exampleVolume.uuid,
      to: { branch: 1, generation: 2 },
      undo: uuid(70),
    },
  ],
  setSchedule: [
    { type: "setSchedule", uuids: [exampleVolume.uuid], keep: { hourly: 48, daily: 14 } },
  ],
  setJournal: [
    {
      type: "setJournal",
      uuid: exampleVolume.uuid,
      journal: { windowMs: 3_600_000, everyMs: 10_000 },
    },
  ],
  trimJournals: [{ type: "trimJournals", uuids: [exampleVolume.uuid], beforeMs: 50 }],
  lockSnapshot: [{ type: "lockSnapshot", id: uuid(70), untilMs: 100_000 }],
  deleteSnapshots: [{ type: "deleteSnapshots", ids: [uuid(70)], why: "asked" }],
  attach: [
    {
      type: "attach",
      uuid: exampleVolume.uuid,
      brick: 1,
      boot: 1,
      expectEpoch: 0,
      by: { brick: 1, boot: 1 },
    },
  ],
  detach: [{ type: "detach", uuid: exampleVolume.uuid, epoch: 1 }],
  addLoginLink: [
    { type: "addLoginLink", hash: digest, role: "viewer", expiresMs: 60_000, nowMs: 1 },
  ],
  useLoginLink: [
    {
      type: "useLoginLink",
      hash: digest,
      user: "ada",
      password,
      session: "b".repeat(64),
      from: "::1",
      nowMs: 2,
    },
  ],
  setPassword: [{ type: "setPassword", user: "ada", password, session: "b".repeat(64) }],
  addSession: [
    {
      type: "addSession",
      hash: "c".repeat(64),
      user: "ada",
      salt: password.salt,
      from: "::1",
      nowMs: 3,
    },
  ],
  setUserRole: [{ type: "setUserRole", user: "ada", role: "admin" }],
  noteSession: [{ type: "noteSession", hash: "c".repeat(64), nowMs: 4 }],
  endSession: [{ type: "endSession", hash: "c".repeat(64) }],
  addApiToken: [
    {
      type: "addApiToken",
      hash: digest,
      name: "backup",
      role: "viewer",
      maker: { kind: "user", name: "ada" },
      expiresMs: 0,
      nowMs: 5,
    },
  ],
  revokeCredential: [{ type: "revokeCredential", id: "b".repeat(16) }],
  bindApiToken: [{ type: "bindApiToken", name: "backup", client: "d".repeat(32) }],
  removeApiToken: [{ type: "removeApiToken", name: "backup" }],
  setCertificate: [{ type: "setCertificate", chain: "PEM", sealedKey: "ab" }],
  removeUser: [{ type: "removeUser", user: "ada" }],
  changeUnit: unitChanges(host, nexus).map((change) => ({
    type: "changeUnit",
    uuid: exampleVolume.uuid,
    change,
  })),
  setInitiator: [{ type: "setInitiator", name: host, chap }],
  addAttachToken: [
    { type: "addAttachToken", id: "c".repeat(16), uuid: exampleVolume.uuid, lifeMs: 60_000 },
  ],
  useAttachToken: [
    {
      type: "useAttachToken",
      id: "c".repeat(16),
      name: `${host}:attached`,
      chap: { ...chap, mutual: null, secret: { ...chap.secret, fingerprint: "c".repeat(32) } },
    },
  ],
  moveHost: [{ type: "moveHost", name: host, project: "lab" }],
  removeInitiator: [{ type: "removeInitiator", name: host }],
  allowVolume: [
    { type: "allowVolume", name: exampleVolume.name, initiator: host, lun: 1 },
    {
      type: "allowVolume",
      name: exampleVolume.name,
      initiator: host,
      lun: null,
      exclusive: true,
      readOnly: true,
      secret: chap.secret,
      note: "node 1",
    },
  ],
  denyVolume: [{ type: "denyVolume", name: exampleVolume.name, initiator: host }],
  noteSessions: (["open", "lost", "closed", "loggedOut"] as const).map((is) => ({
    type: "noteSessions",
    by: { brick: 1, boot: 1 },
    changes: [{ uuid: exampleVolume.uuid, port: `${host},i,0x00023d000001`, is }],
  })),
  beginShrink: [{ type: "beginShrink", uuid: exampleVolume.uuid, sizeBytes: 2 ** 20 }],
  forgetHost: [{ type: "forgetHost", uuid: exampleVolume.uuid, host }],
  openVolume: [{ type: "openVolume", name: exampleVolume.name, open: true }],
  allowLoopback: [{ type: "allowLoopback", name: exampleVolume.name }],
  noteRefilled: [{ type: "noteRefilled", number: 2, boot: 1 }],
  noteClone: [{ type: "noteClone", number: 2, address: "10.0.0.9:3270" }],
  noteSharedName: [
    { type: "noteSharedName", initiator: host, oldAddress: "10.0.0.8", newAddress: "10.0.0.9" },
  ],
  setDiscoveryChap: [{ type: "setDiscoveryChap", chap: { ...chap, user: "all" } }],
  batch: [
    {
      type: "batch",
      steps: [
        { type: "labelVolume", name: exampleVolume.name, set: { tier: "gold" }, remove: [] },
        { type: "setSchedule", uuids: [exampleVolume.uuid], keep: { daily: 2 } },
      ],
    },
  ],
  raiseLevel: [{ type: "raiseLevel", expect: 1 }],
  setVoter: [{ type: "setVoter", number: 2, voter: true }],
};

export const exampleCommands: readonly Command[] = Object.values(examples).flat();

const edges: readonly unknown[] = [
  ...[-1, 0, 0.5, 1, 2, 3, 4, 255, 256, 65_535, 65_536, 2 ** 20, 2 ** 32, 2 ** 52],
  ...[Number.MAX_SAFE_INTEGER, 2 ** 53, 1e300, null, true, false, [], {}, [1, 1], [3, 2]],
  ...["", " ", "0", "constructor", "__proto__", "a".repeat(63), "b".repeat(256), "\u{1f4be}"],
  ...["0".repeat(16), "0".repeat(32), uuid(50), uuid(51), "10.0.0.4:99999", "nowhere"],
];

/** A command with up to three values replaced, perhaps by values of another type. */
export const anyCommand: fc.Arbitrary<Command> = fc
  .record({
    example: fc.constantFrom(...exampleCommands),
    changes: fc.array(fc.record({ place: fc.nat(), value: fc.constantFrom(...edges) }), {
      maxLength: 3,
    }),
  })
  .map(({ example, changes }) => {
    const command: Command = structuredClone(example);
    for (const { place, value } of changes) {
      const slots = slotsIn(command);
      if (slots.length === 0) break;
      const { within, key } = slots[place % slots.length]!;
      within[key] = structuredClone(value);
    }
    return command;
  });

/** Yields variants of the command, each with one field replaced by one boundary value. */
export function* variantsOf(example: Command): Generator<Command> {
  for (const at of slotsIn(example).keys()) {
    for (const value of edges) {
      const command: Command = structuredClone(example);
      const { within, key } = slotsIn(command)[at]!;
      within[key] = structuredClone(value);
      yield command;
    }
  }
}

interface Slot {
  readonly within: Record<string, unknown>;
  readonly key: string;
}

/** The locations of all nested values, except for fields called `type`. */
function slotsIn(value: object): Slot[] {
  const within = value as Record<string, unknown>;
  return Object.entries(value).flatMap(([key, inner]) => {
    const inside = typeof inner === "object" && inner !== null ? slotsIn(inner) : [];
    return key === "type" ? inside : [{ within, key }, ...inside];
  });
}
