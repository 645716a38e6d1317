import { generateKeyPairSync } from "node:crypto";
import { memoryIdentity } from "../../../brick/backup/worker/testing/memory-worker.ts";
import { MiB } from "../../../brick/sizes.ts";
import type { MemberCallName } from "../../../control/api/member-calls.ts";
import { selfSignedCertificate } from "../../../control/api/self-signed.ts";
import { type Operator, password } from "./operator.ts";

/**
 * A request for every call of the command line and every route of the HTTP API. Each makes the
 * things that it needs, so that all requests can be sent at the same time.
 */

export type Fields = (has: Operator) => Promise<object>;

const none: Fields = async () => ({});
const sizeBytes = 32 * MiB;
const keep = { daily: 7 };
const untilMs = (has: Operator) => has.wallMs() + 86_400_000;
const until = (has: Operator) => new Date(untilMs(has)).toISOString();

const ofVolume =
  (more: object = {}): Fields =>
  async (has) => ({ name: await has.volume(), ...more });
const ofRepository =
  (more: object = {}): Fields =>
  async (has) => ({ name: await has.repository(), ...more });
const ofBrick =
  (more: object = {}): Fields =>
  async (has) => ({ number: has.absent, ...more });
const ofSnapshot: Fields = (has) => has.snapshot();
const ofHost: Fields = async (has) => ({ name: await has.host() });
const ofBackup: Fields = (has) => has.backup();
const newVolume: Fields = async (has) => ({
  name: has.name(),
  sizeBytes,
  copies: 2,
  encrypt: true,
});
const shrink = ofVolume({ sizeBytes: sizeBytes / 2, shrink: true, force: false });
const rename: Fields = async (has) => ({ name: await has.volume(), to: has.name(), force: false });
const pin: Fields = async (has) => ({ name: await has.volume(), brick: has.absent });
const destroy: Fields = async (has) => ({ name: await has.volume(true), force: false, now: true });
const newSnapshot: Fields = async (has) => {
  return { id: has.id(), name: "now", volumes: [await has.volume(), await has.volume()] };
};
const schedule: Fields = async (has) => ({ volumes: [await has.volume()], keep });
const newBackup: Fields = async (has) => {
  return { volumes: [await has.volume()], repository: await has.repository() };
};

/** These are for a cluster without a quorum, and refused otherwise (force-quorum.test.ts). */
export const withoutQuorum = ["ForceQuorum", "POST /v1/force-quorum"] as const;

export const callFields: Readonly<Record<Exclude<MemberCallName, "ForceQuorum">, Fields>> = {
  Status: none,
  Events: async () => ({ since: 0 }),
  BrickList: none,
  BrickShow: ofBrick(),
  BrickUse: ofBrick(),
  BrickDrain: ofBrick({ cancel: false }),
  BrickRemove: ofBrick({ lost: true, acceptLoss: false }),
  Rebalance: async () => ({ mode: "on" }),
  Token: async () => ({ validMs: 60_000 }),
  VolumeCreate: newVolume,
  VolumeList: none,
  VolumeShow: ofVolume(),
  VolumeResize: shrink,
  VolumeRename: rename,
  VolumeProtect: ofVolume({ copies: 1 }),
  VolumePin: pin,
  VolumeDelete: destroy,
  VolumeUndelete: async (has) => ({ name: await has.deletedVolume(), as: "" }),
  VolumeAllow: async (has) => ({ name: await has.volume(), initiator: await has.host(), lun: 1 }),
  VolumeDeny: (has) => has.access(),
  VolumeOpen: ofVolume({ open: true }),
  VolumeLoopback: ofVolume(),
  VolumeClone: async (has) => {
    const { name, volume } = await has.snapshot();
    return { source: volume, name: has.name(), from: { snapshot: name, atMs: 0 }, readOnly: false };
  },
  VolumeRollback: async (has) => {
    const { name, volume } = await has.snapshot();
    return { name: volume, to: { snapshot: name, atMs: 0 }, force: false };
  },
  VolumeJournal: ofVolume({ rule: { windowMs: 3_600_000, everyMs: 10_000 } }),
  InitiatorList: none,
  InitiatorShow: ofHost,
  InitiatorSet: async (has) => ({ name: has.hostName(), chap: null, replace: false }),
  InitiatorRemove: ofHost,
  DiscoveryChap: async () => ({ chap: null }),
  SnapshotCreate: newSnapshot,
  SnapshotList: async () => ({ volume: "" }),
  SnapshotDelete: ofSnapshot,
  SnapshotLock: async (has) => ({ choice: await has.snapshot(), untilMs: untilMs(has) }),
  SnapshotDigests: ofSnapshot,
  SnapshotSchedule: schedule,
  RepositoryCreate: async (has) => has.newRepository(),
  RepositoryList: none,
  RepositoryConfirm: ofRepository({ identity: memoryIdentity }),
  RepositoryTest: ofRepository(),
  RepositoryForget: ofRepository(),
  RepositoryPrune: ofRepository(),
  RepositoryVerify: ofRepository({ share: 1 }),
  BackupCreate: newBackup,
  BackupList: async (has) => ({ repository: await has.repository(), volume: "" }),
  BackupDelete: ofBackup,
  BackupLock: async (has) => ({ ...(await has.backup()), untilMs: untilMs(has) }),
  BackupSchedule: async (has) => ({
    ...(await newBackup(has)),
    rule: { everyMs: 86_400_000, keep },
  }),
  BackupRestore: async (has) => ({ ...(await has.backup()), volume: has.name() }),
  BackupStatuses: none,
};

/** By method and path. */
export const routeFields: Readonly<Record<string, Fields>> = {
  "GET /v1/overview": none,
  "GET /v1/live": none,
  "GET /v1/history": none,
  "GET /v1/events": none,
  "POST /v1/rebalance": async () => ({ mode: "idle" }),
  "GET /v1/volumes": none,
  "POST /v1/volumes": newVolume,
  "GET /v1/volumes/{name}": ofVolume(),
  "GET /v1/volumes/{name}/history": ofVolume(),
  "POST /v1/volumes/{name}/resize": shrink,
  "POST /v1/volumes/{name}/rename": rename,
  "POST /v1/volumes/{name}/protect": ofVolume({ copies: 1 }),
  "POST /v1/volumes/{name}/pin": pin,
  "POST /v1/volumes/{name}/delete": ofVolume(),
  "GET /v1/deleted-volumes": none,
  "POST /v1/deleted-volumes/{volume}/restore": async (has) => ({
    volume: await has.deletedVolume(),
  }),
  "POST /v1/volumes/{name}/allow": ofVolume({ to: "everyone" }),
  "POST /v1/volumes/{name}/deny": async (has) => {
    const { name, initiator } = await has.access();
    return { name, to: initiator };
  },
  "GET /v1/snapshots": none,
  "POST /v1/snapshots": newSnapshot,
  "GET /v1/snapshots/{name}/digests": ofSnapshot,
  "POST /v1/snapshots/{name}/delete": ofSnapshot,
  "POST /v1/snapshots/{name}/lock": async (has) => ({
    ...(await has.snapshot()),
    until: until(has),
  }),
  "GET /v1/snapshots/{name}/changes": ofSnapshot,
  "GET /v1/snapshots/{name}/data": async (has) => ({
    ...(await has.snapshot()),
    offset: 0,
    length: MiB,
  }),
  "GET /v1/schedules": none,
  "POST /v1/schedules": schedule,
  "GET /v1/journals": none,
  "POST /v1/volumes/{name}/journal": ofVolume({ windowSeconds: 3600 }),
  "POST /v1/volumes/{name}/clone": async (has) => {
    const { name, volume } = await has.snapshot();
    return { name: volume, as: has.name(), snapshot: name };
  },
  "POST /v1/volumes/{name}/rollback": async (has) => {
    const { name, volume } = await has.snapshot();
    return { name: volume, snapshot: name };
  },
  "GET /v1/repositories": none,
  "POST /v1/repositories": async (has) => {
    const { name, address } = has.newRepository();
    return { name, address };
  },
  "POST /v1/repositories/{name}/confirm": ofRepository({ key: memoryIdentity }),
  "POST /v1/repositories/{name}/test": ofRepository(),
  "POST /v1/repositories/{name}/forget": ofRepository(),
  "POST /v1/repositories/{name}/prune": ofRepository(),
  "POST /v1/repositories/{name}/verify": ofRepository(),
  "GET /v1/backup-status": none,
  "GET /v1/backups": async (has) => ({ repository: await has.repository() }),
  "POST /v1/backups": newBackup,
  "POST /v1/backups/{digest}/restore": async (has) => ({
    ...(await has.backup()),
    as: has.name(),
  }),
  "POST /v1/backups/{digest}/lock": async (has) => ({
    ...(await has.backup()),
    until: until(has),
  }),
  "POST /v1/backups/{digest}/delete": ofBackup,
  "GET /v1/backup-schedules": none,
  "POST /v1/backup-schedules": async (has) => ({ ...(await newBackup(has)), keep }),
  "GET /v1/bricks": none,
  "GET /v1/bricks/{number}": ofBrick(),
  "POST /v1/bricks/{number}/use": ofBrick(),
  "POST /v1/bricks/{number}/drain": ofBrick(),
  "POST /v1/bricks/{number}/remove": ofBrick({ lost: true }),
  "POST /v1/join-tokens": none,
  "GET /v1/hosts": none,
  "GET /v1/hosts/{name}": ofHost,
  "POST /v1/hosts": async (has) => ({ name: has.hostName(), chap: {} }),
  "POST /v1/hosts/{name}/remove": ofHost,
  "POST /v1/discovery-chap": none,
  "POST /v1/discovery-chap/clear": none,
  "GET /v1/session": none,
  "POST /v1/session/first": async (has) => ({ code: await has.loginCode(), name: "eve", password }),
  "POST /v1/session": async () => ({ name: "eve", password }),
  "POST /v1/session/password": async () => ({ password, newPassword: password }),
  "POST /v1/session/end": none,
  "GET /v1/users": none,
  "POST /v1/users/{name}/remove": async () => ({ name: "eve" }),
  "POST /v1/login-links": none,
  "GET /v1/api-tokens": none,
  "POST /v1/api-tokens": async (has) => ({ name: has.name() }),
  "POST /v1/api-tokens/{name}/remove": async (has) => ({ name: await has.apiToken() }),
  "GET /v1/certificate": async (has) => {
    await has.order("POST /v1/certificate/make", {});
    return {};
  },
  "POST /v1/certificate/make": async () => ({ names: ["::1"] }),
  "POST /v1/certificate": async (has) => {
    const keys = generateKeyPairSync("ec", { namedCurve: "P-256" });
    const about = { names: ["storage.example"], serial: Buffer.alloc(16, 1) };
    const chain = selfSignedCertificate({ keys, ...about, fromMs: 0, untilMs: untilMs(has) });
    return { chain, key: keys.privateKey.export({ type: "pkcs8", format: "pem" }) };
  },
};

/** These need what the one before them did, or change the cluster for all the others. */
export const inTurn: readonly string[] = [
  "POST /v1/session/first",
  "POST /v1/session",
  "POST /v1/session/password",
  "POST /v1/session/end",
  "POST /v1/users/{name}/remove",
  "BrickDrain",
  "POST /v1/bricks/{number}/drain",
  "BrickRemove",
  "POST /v1/bricks/{number}/remove",
];
