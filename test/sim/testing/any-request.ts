import type { Prng } from "../../../brick/host/prng.ts";
import type { MemberCallName } from "../../../control/api/member-calls.ts";

/** Administrative calls of every kind, with sensible and with senseless values. */

const initiator = "iqn.2026-11.example:host";
const secret = { sealed: "ab".repeat(44), fingerprint: "c".repeat(32) };
const chap = { user: "host", secret, weakest: "sha256", mutual: null };
const volume = { name: "disk1", sizeBytes: 2 ** 26, copies: 2, encrypt: false };

const examples: { readonly [Method in MemberCallName]: Readonly<Record<string, unknown>> } = {
  Status: {},
  Events: { since: 3 },
  BrickList: {},
  BrickShow: { number: 2 },
  BrickDrain: { number: 3, cancel: false },
  BrickUse: { number: 3 },
  Rebalance: { mode: "on" },
  BrickRemove: { number: 3, lost: false, acceptLoss: false },
  ForceQuorum: { lost: [3], acceptLoss: true },
  VolumeCreate: volume,
  VolumeList: {},
  VolumeShow: { name: "disk1" },
  VolumeResize: { name: "disk1", sizeBytes: 2 ** 27, shrink: true, force: true },
  VolumeRename: { name: "copy", to: "renamed", force: false },
  VolumeProtect: { name: "disk1", copies: 3 },
  VolumePin: { name: "disk1", brick: 1 },
  VolumeDelete: { name: "disk1", force: false, now: false },
  VolumeUndelete: { name: "disk1", as: "" },
  VolumeClone: {
    source: "disk1",
    name: "copy",
    from: { snapshot: "before", atMs: 0 },
    readOnly: false,
  },
  VolumeRollback: { name: "disk1", to: { snapshot: "before", atMs: 0 }, force: true },
  VolumeJournal: { name: "disk1", rule: { windowMs: 86_400_000, everyMs: 10_000 } },
  SnapshotCreate: { id: "ab".repeat(16), name: "before", volumes: ["disk1"] },
  SnapshotList: { volume: "" },
  SnapshotDelete: { name: "before", volume: "" },
  SnapshotDigests: { name: "before", volume: "" },
  SnapshotLock: { choice: { name: "before", volume: "" }, untilMs: 2 ** 41 },
  SnapshotSchedule: { volumes: ["disk1"], keep: { hourly: 48, daily: 14 } },
  RepositoryCreate: {
    name: "away",
    address: "/srv/backup",
    endpoint: "",
    region: "",
    accessKeyId: "",
    secretAccessKey: "",
    encrypt: true,
    identity: "",
    rateBytes: 0,
    brick: 0,
  },
  RepositoryList: {},
  RepositoryConfirm: { name: "away", identity: `AGE-SECRET-KEY-1${"Q".repeat(58)}` },
  RepositoryTest: { name: "away" },
  RepositoryForget: { name: "away" },
  RepositoryPrune: { name: "away" },
  RepositoryVerify: { name: "away", share: 1 },
  BackupCreate: { volumes: ["disk1"], repository: "away" },
  BackupList: { repository: "away", volume: "" },
  BackupDelete: { repository: "away", digest: "60c5cc2c" },
  BackupLock: { repository: "away", digest: "60c5cc2c", untilMs: 2 ** 41 },
  BackupSchedule: {
    volumes: ["disk1"],
    repository: "away",
    rule: { everyMs: 3_600_000, keep: { daily: 7 } },
  },
  BackupRestore: { repository: "away", digest: "60c5cc2c", volume: "old" },
  BackupStatuses: {},
  VolumeAllow: { name: "disk1", initiator, lun: 1 },
  VolumeDeny: { name: "disk1", initiator },
  VolumeOpen: { name: "disk1", open: true },
  VolumeLoopback: { name: "disk1" },
  InitiatorList: {},
  InitiatorShow: { name: initiator },
  InitiatorSet: { name: initiator, chap, replace: true },
  InitiatorRemove: { name: initiator },
  DiscoveryChap: { chap: { ...chap, user: "all" } },
  Token: { validMs: 60_000 },
};

const numbers = [
  0,
  1,
  5,
  255,
  65_535,
  65_536,
  2 ** 31,
  2 ** 52,
  2 ** 53 - 2 ** 20,
  2 ** 53,
  2 ** 62,
];
const texts = ["", " ", "-", "constructor", "__proto__", "a".repeat(63), "b".repeat(300), "\u0130"];

export interface AnyCall {
  readonly method: MemberCallName;
  readonly request: object;
  readonly text: string;
}

export function anyCall(prng: Prng): AnyCall {
  const methods = Object.keys(examples) as MemberCallName[];
  const method = prng.pick(methods);
  const value = { ...examples[method] };
  for (const [field, usual] of Object.entries(value)) {
    if (prng.chance(0.6)) continue;
    if (typeof usual === "number") value[field] = prng.pick(numbers) * (prng.chance(0.1) ? -1 : 1);
    else if (typeof usual === "string") value[field] = prng.pick(texts);
    else if (typeof usual === "boolean") value[field] = !usual;
    else value[field] = { ...chap, user: prng.pick(texts) };
  }
  return { method, request: value, text: `${method} ${JSON.stringify(value)}` };
}
