import assert from "node:assert/strict";
import { Branches, liveGeneration } from "../../../brick/cluster/branches.ts";
import {
  type ClusterState,
  keptVolumes,
  type PendingSnapshot,
  type Point,
  type SnapshotKind,
  snapshotById,
  type VolumeRecord,
} from "../../../brick/cluster/cluster-state.ts";
import { type BackupRunRecord, backupPrefix } from "../../../brick/cluster/records/backups.ts";
import { decodeRecoveryPoints } from "../../../brick/cluster/recovery-points.ts";
import { wantedKey } from "../../../brick/crypt/key-domains.ts";
import { GiB, MiB } from "../../../brick/sizes.ts";
import { mirrorPrefix, scheduledPrefix } from "../values.ts";
import { deletion, exampleRepository, TestCluster, uuid } from "./test-cluster.ts";

export const stepKinds = [
  ...(["write", "write", "write", "write", "create", "grow", "delete", "restore"] as const),
  ...(["begin", "begin", "begin", "cut", "cut", "cut", "end", "end", "deleteSnapshot"] as const),
  ...(["clone", "clone", "rollback", "rollback", "lock", "wait", "destroy"] as const),
  ...(["schedule", "journal", "journal", "trim", "sanitize"] as const),
  ...(["backup", "backup", "endBackup", "endBackup"] as const),
];

/** One random step. `a` and `b` select its volume, snapshot and other arguments. */
export interface Step {
  readonly kind: (typeof stepKinds)[number];
  readonly a: number;
  readonly b: number;
}

const cellCount = 3;
const volumeNames = ["red", "green", "blue", "white"];
const snapshotNames = ["monday", "tuesday", "friday"];
/** Longer than any lock lasts. */
const foreverMs = 20 * 366 * 24 * 3_600_000;
const host = { initiatorPort: "iqn.2026-11.example:host,i,0x00023d000001", targetPort: 1 };

/** One version of a block of a model volume: its value, and the generation that wrote it. */
interface StoredValue {
  readonly generation: number;
  readonly value: number;
}

/** A readable version of a volume: the current one, a snapshot or a recovery point. */
interface Readable {
  readonly name: string;
  readonly points: readonly Point[];
}

/**
 * Volumes with tiny contents, under random commands. The contents are stored by branch and
 * generation, as in the address map, and dropped once `Branches` says that nobody reads them. They
 * are compared with plain copies of what each volume, snapshot and recovery point must hold.
 */
export class SnapshotHistory {
  readonly cluster = new TestCluster(3);
  readonly #branches = new Branches();
  /** The model's address map: by branch (history line) and block, the versions, oldest first. */
  readonly #stored = new Map<number, StoredValue[][]>();
  /** The current generation (snapshot counter) of each branch (line of a volume's history). */
  readonly #reached = new Map<number, number>();
  /** The expected content of each volume, snapshot and recovery point, by branch and generation. */
  readonly #copies = new Map<string, readonly number[]>();
  /** By snapshot id: whether all shards took the snapshot, so that it can be committed. */
  readonly #isCut = new Map<string, boolean>();
  /** The volume that each encryption key was made for, by key number. */
  readonly #keys = new Map<number, string>();
  #next = 100;

  constructor() {
    this.cluster.wait(1);
    const { id } = exampleRepository;
    this.cluster.ok({ type: "reserveKeyDomain", uuid: id, check: id });
    this.cluster.ok({ type: "createRepository", ...exampleRepository });
  }

  get state(): ClusterState {
    return this.cluster.state;
  }

  /** Takes the step if it is possible now. */
  take(step: Step): void {
    const before = this.state;
    this.#act(step);
    this.#checkReferences();
    this.#checkWhatStays(before, step);
    this.#dropUnread();
    this.#checkContents();
  }

  /** Deletes every volume, which must leave nothing of them behind. */
  deleteAll(): void {
    this.#checkBranches();
    this.cluster.wait(foreverMs);
    for (const { uuid } of Object.values(this.state.volumes)) this.cluster.ok(deletion(uuid, 1000));
    for (const uuid of Object.keys(this.state.deleted)) {
      this.cluster.ok({ type: "destroyVolume", uuid, why: "asked" });
    }
    const { volumes, deleted, snapshots, pendingSnapshots, schedules, journals, units } =
      this.state;
    const { backupRuns, backedUp } = this.state;
    const tables: readonly object[] = [
      ...[volumes, deleted, snapshots, pendingSnapshots, schedules, journals, units],
      ...[backupRuns, backedUp],
    ];
    assert.deepEqual(
      tables.flatMap((table) => Object.values(table)),
      [],
    );
    this.#dropUnread();
    assert.equal(this.#stored.size, 0, "contents that nobody reads are kept");
    for (const domain of this.#keys.keys()) assert.equal(wantedKey(this.state, domain), null);
  }

  #act({ kind, a, b }: Step): void {
    const { cluster, state } = this;
    const { clusterTimeMs, wallTimeMs } = state;
    const volume = pick(Object.values(state.volumes), a);
    const deleted = pick(Object.values(state.deleted), a);
    const snapshot = pick(state.snapshots, b);
    if (kind === "create") this.#create(pick(volumeNames, a)!, b % 2 === 0);
    else if (kind === "wait") cluster.wait(10 ** (a % 8));
    else if (kind === "cut") this.#cut(pick(Object.values(state.pendingSnapshots), a), b % 8 > 0);
    else if (kind === "end") this.#end(pick(Object.values(state.pendingSnapshots), a));
    else if (kind === "restore" && deleted !== undefined) {
      cluster.run({ type: "restoreVolume", uuid: deleted.uuid, name: pick(volumeNames, b)! });
    } else if (kind === "destroy" && deleted !== undefined) {
      cluster.run({ type: "destroyVolume", uuid: deleted.uuid, why: "asked" });
    } else if (kind === "deleteSnapshot" && snapshot !== undefined) {
      const why = a % 2 === 0 ? "asked" : "expired";
      cluster.run({ type: "deleteSnapshots", ids: [snapshot.id], why });
    } else if (kind === "lock" && snapshot !== undefined) {
      const untilMs = wallTimeMs + 10 ** (a % 8);
      cluster.run({ type: "lockSnapshot", id: snapshot.id, untilMs });
    } else if (kind === "trim" && Object.keys(state.journals).length > 0) {
      const uuids = Object.keys(state.journals);
      const beforeMs = a % 2 === 0 ? 0 : Math.max(0, clusterTimeMs - 10 ** (b % 8));
      cluster.run({ type: "trimJournals", uuids, beforeMs });
    } else if (kind === "endBackup") {
      this.#endBackup(pick(Object.values(state.backupRuns), a), b % 4 > 0);
    } else if (volume !== undefined) this.#actOn(volume, { kind, a, b });
  }

  #actOn(volume: VolumeRecord, { kind, a, b }: Step): void {
    const { cluster } = this;
    const { uuid, name } = volume;
    const uuids = a % 2 === 0 ? [uuid] : Object.values(this.state.volumes).map((all) => all.uuid);
    if (kind === "write") this.#write(volume, b % cellCount, this.#next++);
    else if (kind === "grow") {
      const sizeBytes = volume.sizeBytes + MiB;
      cluster.ok({ type: "resizeVolume", name, sizeBytes, shrink: false });
    } else if (kind === "clone") this.#clone(volume, b);
    else if (kind === "rollback") this.#rollBack(volume, b);
    else if (kind === "delete") cluster.run(deletion(uuid, b % 3 === 0 ? 0 : 1000));
    else if (kind === "begin") this.#begin(uuids, b);
    else if (kind === "backup") this.#backup(uuids);
    else if (kind === "schedule") {
      const keep = b % 3 === 0 ? null : { hourly: b };
      cluster.run({ type: "setSchedule", uuids, keep });
    } else if (kind === "journal") {
      const journal = b % 4 === 0 ? null : { windowMs: 3_600_000 * b, everyMs: 1000 };
      cluster.run({ type: "setJournal", uuid, journal });
    } else if (kind === "sanitize") this.#sanitize(volume);
  }

  #create(name: string, isEncrypted: boolean): void {
    const made = uuid(this.#next++);
    const key = isEncrypted && {
      keyDomain: this.cluster.ok({ type: "reserveKeyDomain", uuid: made, check: made }),
    };
    const sizes = { sizeBytes: GiB, copies: 2, degradedWrites: true };
    const result = this.cluster.run({ type: "createVolume", name, uuid: made, ...sizes, ...key });
    if (!result.ok) return;
    if (key !== false) this.#keys.set(key.keyDomain, made);
    this.#copies.set(present(result.value), Array(cellCount).fill(0));
  }

  #write({ branch }: VolumeRecord, cell: number, value: number): void {
    const cells = this.#stored.get(branch) ?? Array.from({ length: cellCount }, () => []);
    const generation = this.#reached.get(branch) ?? 1;
    const values = cells[cell]!.filter((stored) => stored.generation !== generation);
    this.#stored.set(branch, cells.with(cell, [...values, { generation, value }]));
    this.#copies.set(present(branch), this.#copies.get(present(branch))!.with(cell, value));
  }

  #begin(uuids: readonly string[], b: number): void {
    const kind = pick<SnapshotKind>(["named", "scheduled", "recoveryPoint"], b)!;
    const name = pick(snapshotNames, b >> 2)!;
    const names = {
      named: name,
      scheduled: `${scheduledPrefix}${name}`,
      recoveryPoint: "",
      clone: "",
      backup: `${backupPrefix}${name}`,
      mirror: `${mirrorPrefix}${name}`,
    };
    const by = { brick: 1, boot: 1 };
    const id = uuid(this.#next++);
    const asked = { type: "beginSnapshot", id, name: names[kind], kind, uuids: [...uuids], by };
    this.cluster.run({ ...asked, type: "beginSnapshot" });
  }

  #backup(uuids: readonly string[]): void {
    const [id, snapshot] = [uuid(this.#next++), uuid(this.#next++)];
    const run = { repository: exampleRepository.id, uuids: [...uuids], scheduled: false };
    this.cluster.run({ type: "beginBackup", id, snapshot, ...run });
    const name = `${backupPrefix}${this.#next}`;
    const asked = { id: snapshot, name, kind: "backup", uuids: run.uuids } as const;
    this.cluster.run({ type: "beginSnapshot", ...asked, by: { brick: 1, boot: 1 } });
  }

  /** Completes the run, or abandons it before or after its snapshot was taken. */
  #endBackup(run: BackupRunRecord | undefined, isDone: boolean): void {
    if (run === undefined) return;
    const isTaken = snapshotById(this.state, run.snapshot) !== undefined;
    const digest = "5c".repeat(32);
    const backups = isDone && isTaken ? run.uuids.map((volume) => ({ uuid: volume, digest })) : [];
    this.cluster.ok({ type: "endBackup", id: run.id, backups, sentBytes: 0 });
  }

  /** Simulates the shards taking a snapshot. If `isWhole` is false, the first volume misses it. */
  #cut(cut: PendingSnapshot | undefined, isWhole: boolean): void {
    if (cut === undefined || this.#isCut.has(cut.id)) return;
    for (const { branch, generation } of Object.values(cut.volumes).slice(isWhole ? 0 : 1)) {
      this.#reached.set(branch, generation);
      this.#copies.set(textOf({ branch, generation }), this.#copies.get(present(branch))!);
    }
    this.#isCut.set(cut.id, isWhole);
  }

  #end(cut: PendingSnapshot | undefined): void {
    if (cut === undefined) return;
    this.cluster.ok({ type: "endSnapshot", id: cut.id, ok: this.#isCut.get(cut.id) ?? false });
  }

  #clone(volume: VolumeRecord, b: number): void {
    const from = pick(pastOf(this.state, volume.uuid), b)?.points[0];
    if (from === undefined) return;
    const clone = { uuid: uuid(this.#next++), name: pick(volumeNames, b)! };
    const asked = { from: { uuid: volume.uuid, ...from }, readOnly: false };
    const result = this.cluster.run({ type: "cloneVolume", ...clone, ...asked });
    if (result.ok) this.#copies.set(present(result.value), this.#copies.get(textOf(from))!);
  }

  #rollBack({ uuid }: VolumeRecord, b: number): void {
    const to = pick(pastOf(this.state, uuid), b)?.points[0];
    const undo = pick(this.state.snapshots, b)?.id;
    if (to === undefined || undo === undefined) return;
    const result = this.cluster.run({ type: "rollbackVolume", uuid, to, undo });
    if (result.ok) this.#copies.set(present(result.value), this.#copies.get(textOf(to))!);
  }

  /** Sanitizes the volume and, if that is allowed, checks that none of its data remains. */
  #sanitize(volume: VolumeRecord): void {
    const { uuid, branch, origins } = volume;
    const start = { type: "sanitizeStart", nexus: host, allowUnrestrictedExit: true } as const;
    const change = { ...start, method: "block" } as const;
    const result = this.cluster.run({ type: "changeUnit", uuid, change });
    assert.ok(result.ok);
    if (result.outcome !== "done") return;
    for (let cell = 0; cell < cellCount; cell += 1) this.#write(volume, cell, 0);
    this.cluster.ok({ type: "changeUnit", uuid, change: { type: "sanitizeEnd", ok: true } });
    this.#dropUnread();
    // Skip the check for clones: the model does not drop inherited data that they overwrote.
    if (origins.length > 0) return;
    const left = (this.#stored.get(branch) ?? []).flat().filter(({ value }) => value !== 0);
    assert.deepEqual(left, [], "a snapshot still has what was to be erased");
  }

  /** Drops what nobody reads, as the address map does. */
  #dropUnread(): void {
    for (const [branch, cells] of this.#stored) {
      const isRead = (values: StoredValue[]) => (_: StoredValue, at: number) => {
        const until = values[at + 1]?.generation ?? liveGeneration;
        return this.#branches.isReadBetween(this.state, branch, values[at]!.generation, until);
      };
      const read = cells.map((values) => values.filter(isRead(values)));
      const isKept = this.#branches.copiesOf(this.state, branch) !== null;
      if (isKept) this.#stored.set(branch, read);
      else this.#stored.delete(branch);
      assert.ok(isKept || read.flat().length === 0);
    }
  }

  /** Checks that the incrementally updated `Branches` agrees with one built from scratch. */
  #checkBranches(): void {
    const restored = structuredClone(this.state);
    const fresh = new Branches();
    const sorted = (branches: Branches, state: ClusterState, branch: number) =>
      branches
        .readersOf(state, branch)
        .map((reader) => JSON.stringify(reader.points))
        .sort();
    for (let branch = 1; branch < restored.branchNext; branch += 1) {
      assert.deepEqual(sorted(this.#branches, this.state, branch), sorted(fresh, restored, branch));
    }
  }

  #checkContents(): void {
    for (const { name, points } of readable(this.state)) {
      const copy = this.#copies.get(textOf(points[0]!));
      const read = Array.from({ length: cellCount }, (_, cell) => this.#read(points, cell));
      assert.deepEqual(read, copy, `what is read of ${name}`);
    }
  }

  #read(points: readonly Point[], cell: number): number {
    for (const { branch, generation } of points) {
      const values = this.#stored.get(branch)?.[cell] ?? [];
      const stored = values.findLast((stored) => stored.generation < generation);
      if (stored !== undefined) return stored.value;
    }
    return 0;
  }

  /** Checks that no reference dangles, and that no two snapshots of a volume have the same name. */
  #checkReferences(): void {
    const { state } = this;
    const kept = new Set(keptVolumes(state).map(({ uuid }) => uuid));
    const { backupRuns, backedUp } = state;
    const runs = Object.values(backupRuns);
    const backedUpUuids = [
      ...runs.flatMap((run) => run.uuids),
      ...backedUp.map((backup) => backup.uuid),
    ];
    assert.ok(backedUpUuids.every((uuid) => kept.has(uuid)));
    const needed = new Set([...runs, ...backedUp].map(({ snapshot }) => snapshot));
    const left = state.snapshots.filter(
      ({ id, name, lockedUntilMs }) =>
        name.startsWith(backupPrefix) && !needed.has(id) && lockedUntilMs === 0,
    );
    assert.deepEqual(left, [], "snapshots that no backup needs are left behind");
    const inUse = new Set(Object.values(state.volumes).map(({ uuid }) => uuid));
    const uuidsIn = (table: object) =>
      Object.values(table).flatMap(({ volumes }) => Object.keys(volumes));
    const scheduled = state.schedules.flatMap(({ uuids }) => uuids);
    assert.ok([...uuidsIn(state.snapshots), ...scheduled].every((uuid) => kept.has(uuid)));
    assert.ok(Object.keys(state.journals).every((uuid) => kept.has(uuid)));
    assert.ok(uuidsIn(state.pendingSnapshots).every((uuid) => inUse.has(uuid)));
    assert.equal(
      new Set(uuidsIn(state.pendingSnapshots)).size,
      uuidsIn(state.pendingSnapshots).length,
      "pending snapshots overlap",
    );
    assert.equal(new Set(scheduled).size, scheduled.length, "a volume has two schedules");
    for (const { uuid, keyDomain, origins } of keptVolumes(state)) {
      const named = state.snapshots.filter(({ volumes }) => volumes[uuid]);
      assert.equal(new Set(named.map(({ name }) => name)).size, named.length);
      if (keyDomain !== undefined) {
        assert.equal(wantedKey(state, keyDomain)?.uuid, this.#keys.get(keyDomain));
      }
      assert.ok(origins.length <= 8);
    }
  }

  /** Checks that only deletions remove snapshots, locked ones stay, and generations only grow. */
  #checkWhatStays(before: ClusterState, { kind }: Step): void {
    const { clusterTimeMs } = this.state;
    const mayGo = ["deleteSnapshot", "delete", "destroy", "endBackup"].includes(kind);
    for (const old of before.snapshots) {
      const snapshot = snapshotById(this.state, old.id);
      if (mayGo && old.lockedUntilMs <= clusterTimeMs) continue;
      assert.deepEqual(snapshot?.volumes, old.volumes);
      assert.ok(snapshot!.lockedUntilMs >= old.lockedUntilMs);
    }
    const olds = new Map(keptVolumes(before).map((volume) => [volume.uuid, volume]));
    for (const { uuid, generation } of keptVolumes(this.state)) {
      assert.ok(generation >= (olds.get(uuid)?.generation ?? 1));
    }
  }
}

/**
 * Everything that can be read: volumes, also deleted ones, and their snapshots and recovery points.
 */
function readable(state: ClusterState): Readable[] {
  return keptVolumes(state).flatMap(({ name, uuid, branch, origins }) => [
    { name, points: [{ branch, generation: liveGeneration }, ...origins] },
    ...pastOf(state, uuid),
  ]);
}

function pastOf(state: ClusterState, uuid: string): Readable[] {
  const snapshots = state.snapshots.flatMap(({ name, volumes }) => {
    if (volumes[uuid] === undefined) return [];
    const { branch, generation, origins } = volumes[uuid];
    return [{ name, points: [{ branch, generation }, ...origins] }];
  });
  const lines = state.journals[uuid]?.lines ?? [];
  const recoveryPoints = lines.flatMap(({ branch, origins, recoveryPoints }) =>
    decodeRecoveryPoints(recoveryPoints).map(({ generation }) => {
      return { name: "a recovery point", points: [{ branch, generation }, ...origins] };
    }),
  );
  return [...snapshots, ...recoveryPoints];
}

function present(branch: number): string {
  return textOf({ branch, generation: liveGeneration });
}

function textOf({ branch, generation }: Point): string {
  return `${branch}.${generation}`;
}

function pick<Value>(values: readonly Value[], at: number): Value | undefined {
  return values[at % Math.max(1, values.length)];
}
