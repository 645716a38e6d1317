import { generateKeyPairSync } from "node:crypto";
import { backupIdStart } from "../../../brick/backup/backup-record.ts";
import type { ClusterState, VolumeRecord } from "../../../brick/cluster/cluster-state.ts";
import type { RepositoryRecord } from "../../../brick/cluster/records/backups.ts";
import {
  type MirrorRecord,
  mirrorSettingsDefault,
} from "../../../brick/cluster/records/mirrors.ts";
import { type MirrorReport, newLinkCounts } from "../../../brick/mirror/mirror-report.ts";
import { selfSignedCertificate } from "../../api/self-signed.ts";
import { StubNode } from "../../api/testing/stub-node.ts";
import type { BrickNode } from "../../node/brick-node.ts";
import { brickStatsMessage } from "../../node/brick-stats.ts";
import { TestCluster, uuid } from "../../state/testing/test-cluster.ts";
import type { HealthInput } from "../health-input.ts";
import { healthyInput, hourMs, wallMs, withState, withStats } from "./healthy-input.ts";

/**
 * A healthy cluster with one resource of each kind, into which tests plant problems. All belong to
 * volume "disk0" of project "lab". Volume "other" has only a backup, and volume "gone" is deleted.
 */

export const ids = {
  disk0: uuid(50),
  other: uuid(51),
  gone: uuid(52),
  repository: uuid(60),
  snapshot: uuid(62),
  mirror: uuid(70),
  site: uuid(71),
};

const keys = generateKeyPairSync("ec", { namedCurve: "P-256" });

export function certificateOf(names: string[], untilMs: number) {
  const wanted = { keys, names, serial: Buffer.of(1), fromMs: 0, untilMs };
  return { chain: selfSignedCertificate(wanted), sealedKey: "ab" };
}

export const mirrored = {
  ...{ id: uuid(72), uuid: ids.disk0 },
  ...{ isRemoteSync: false, isCopied: true, bookmark: null },
};

function newProject() {
  const cluster = new TestCluster(3);
  cluster.ok({ type: "createProject", name: "lab" });
  return cluster.state.projects;
}

export function furnishedInput(): HealthInput {
  const well = healthyInput();
  const disk0 = { ...well.state.volumes.disk0!, shards: [0] };
  const volume = (name: "other" | "gone", branch: number) => {
    return { ...disk0, name, uuid: ids[name], branch, shards: [branch - 1] };
  };
  const place = { address: "/srv/backup", endpoint: "", region: "", brick: 0, rateBytes: 0 };
  const key = { isEncrypted: true, isConfirmed: true, keyDomain: 1, keyCheck: "", sealed: "" };
  const checked = { tendedMs: wallMs, damagedCount: 0 };
  const saved = { repository: ids.repository, snapshot: ids.snapshot, digest: "5c".repeat(32) };
  const rule = { uuids: [ids.disk0], keep: { hourly: 1 }, setMs: wallMs - 9 * hourMs };
  const { branch, sizeBytes } = disk0;
  const mirror: MirrorRecord = {
    ...{ id: ids.mirror, name: "db", site: ids.site, role: "primary", term: 1, isCreator: true },
    ...{ settings: mirrorSettingsDefault, members: [mirrored], epoch: 1, revision: 1 },
    ...{ isProtected: false, isConsistent: true, recovery: null, snapshot: null },
    ...{ syncedMs: wallMs, session: [0, 0], task: null, isSplitBrain: false },
  };
  const pairing = { addresses: [], mayTakeOver: true, quotaBytes: 0, clusterId: "", sealed: "" };
  const receiver = { id: uuid(80), afterMs: 120_000, sealed: "", sentCount: 0, announced: [] };
  return withState(well, {
    wallTimeMs: wallMs,
    volumes: { disk0: { ...disk0, project: "lab" }, other: volume("other", 2) },
    deleted: {
      [ids.gone]: { ...volume("gone", 3), deletedMs: 0, expiresMs: 24 * hourMs, attachment: null },
    },
    attachments: { [ids.disk0]: { brick: 2, epoch: 1 } as never },
    projects: newProject(),
    snapshots: [
      {
        ...{ id: ids.snapshot, name: "noon", scheduled: false, takenMs: wallMs, lockedUntilMs: 0 },
        volumes: { [ids.disk0]: { branch, generation: 1, origins: [], sizeBytes } },
      },
    ],
    schedules: [{ ...rule, takenMs: wallMs }],
    journals: { [ids.disk0]: { windowMs: hourMs, everyMs: 1000, lines: [] } },
    repositories: {
      offsite: { name: "offsite", id: ids.repository, ...place, ...key, ...checked },
    },
    backupSchedules: [{ ...rule, repository: ids.repository, everyMs: hourMs, begunMs: 0 }],
    backedUp: [ids.disk0, ids.other].map((uuid) => ({ ...saved, uuid, takenMs: wallMs })),
    sites: { [ids.site]: { id: ids.site, name: "oslo", side: 1, ...pairing } },
    mirrors: { [ids.mirror]: mirror },
    receivers: [{ ...receiver, name: "ops", kind: "json" }],
    certificate: certificateOf(["10.0.0.1", "10.0.0.2", "10.0.0.3"], Date.UTC(2099)),
  });
}

export function withVolume(facts: HealthInput, name: string, change: Partial<VolumeRecord>) {
  const { volumes } = facts.state;
  return withState(facts, { volumes: { ...volumes, [name]: { ...volumes[name]!, ...change } } });
}

export function withRepository(facts: HealthInput, change: Partial<RepositoryRecord>) {
  const offsite = { ...facts.state.repositories.offsite!, ...change };
  return withState(facts, { repositories: { offsite } });
}

export function withMirror(
  facts: HealthInput,
  change: Partial<MirrorRecord>,
  reported: Partial<MirrorReport> = {},
) {
  const mirrors = { [ids.mirror]: { ...facts.state.mirrors[ids.mirror]!, ...change } };
  const idle = { isConnected: true, fault: "", lagMs: 0, resync: null, queuedBytes: 0 };
  const report = { id: ids.mirror, ...idle, link: newLinkCounts(), ...reported };
  return withStats(withState(facts, { mirrors }), 2, { mirrors: [report] });
}

function backupsIn({ backedUp, clusterId, volumes }: ClusterState) {
  return backedUp.map(({ uuid, snapshot, digest, takenMs }) => ({
    ...{ backup: `${backupIdStart(snapshot, uuid)}00000000`, uuid, snapshot, digest, takenMs },
    volume: Object.values(volumes).find((volume) => volume.uuid === uuid)!.name,
    ...{ sizeBytes: 2 ** 30, clusterId, lockedUntilMs: 0 },
  }));
}

/** Brick 1 of a cluster with this state, these events and these reports. */
export function brickWith(facts: HealthInput, hasLease = true): BrickNode {
  const request = async (brick: number, message: unknown) =>
    message === brickStatsMessage ? (facts.stats.get(brick) ?? null) : null;
  const ask = async () => ({ ok: true, value: backupsIn(facts.state) });
  const parts = { build: facts.build, calls: { request }, backups: { work: { ask } } };
  const { node } = new StubNode(facts.state, parts);
  const known = { events: () => facts.events, timing: facts, leaseValid: () => hasLease };
  Object.assign(node.control, known);
  return node;
}
