import { timingSafeEqual } from "node:crypto";
import { recoveryFileText } from "../../../brick/backup/recovery-file.ts";
import type { FoundBackup } from "../../../brick/backup/worker/backup-worker.ts";
import { type RepositoryRecord, repositoryNamed } from "../../../brick/cluster/backups.ts";
import { backupsInUse } from "../../../brick/cluster/backups-in-use.ts";
import {
  brickOf,
  type VolumeRecord,
  volumeByUuid,
  volumeCalled,
} from "../../../brick/cluster/cluster-state.ts";
import { type KeepRule, keepText } from "../../../brick/cluster/keep-rule.ts";
import { pauseFor } from "../../../brick/host/pause.ts";
import type { SealedRepository } from "../../backup/repository-keys.ts";
import type { Work, WorkAnswer, WorkName } from "../../backup/work-messages.ts";
import { backupStatusesOf } from "../../health/backup-status.ts";
import type { BrickNode } from "../../node/brick-node.ts";
import { askAllStats } from "../../node/brick-stats.ts";
import type { CommandResult } from "../../state/command-result.ts";
import type { Command, CommandOf } from "../../state/commands.ts";
import { faultReply, noQuorum, refused } from "../admin/faults.ts";
import type { AdminReply, VolumeSummary } from "../api.ts";
import type {
  BackupBackend,
  BackupSchedule,
  BackupStatusSummary,
  BackupSummary,
  NewRepository,
  RepositoryMade,
  RepositorySummary,
  StoreCheck,
} from "../backup-api.ts";

export interface BackupAdminDeps {
  readonly node: BrickNode;
  submit(command: Command): Promise<CommandResult>;
  /** Unpredictable bytes. */
  random(bytes: number): Buffer;
  /** Creates a volume from a backup. */
  restoreVolume(
    wanted: Omit<CommandOf<"createVolume">, "type" | "degradedWrites" | "keyDomain">,
    encrypt: boolean,
  ): Promise<AdminReply<VolumeSummary>>;
}

/** A repository's key is on at least so many bricks before it is used. */
const keyCopies = 2;
/** For a restored volume that the cluster does not know. */
const copiesUsual = 2;
/** The leader usually takes the snapshot of a new run within a second. */
const snapshotMsMax = 15_000;
const lookAgainMs = 50;

/** Carries out calls about repositories and backups. */
export class BackupAdmin implements BackupBackend {
  readonly #deps: BackupAdminDeps;

  constructor(deps: BackupAdminDeps) {
    this.#deps = deps;
  }

  /**
   * The repository is made first, and the cluster learns of it then. If the brick dies in between,
   * the same call can be repeated: a repository without backups may be made anew.
   */
  async repositoryCreate(asked: NewRepository): Promise<AdminReply<RepositoryMade>> {
    const { node, submit, random } = this.#deps;
    const { name, address, endpoint, region, rateBytes, brick, identity } = asked;
    if (!(await node.control.refresh())) return noQuorum(node);
    const state = node.control.state();
    const known = repositoryNamed(state, name);
    if (known !== undefined) return this.#replaceAccess(known, asked);
    if (brick !== 0 && brickOf(state, brick) === undefined) {
      return faultReply("not_found", `there is no brick ${brick}, which shall reach ${address}`);
    }
    const id = random(16).toString("hex");
    const key = await node.keys.make(id, keyCopies);
    if (!key.ok) return faultReply("unavailable", `cannot add repository ${name}: ${key.reason}`);
    const draft = { id, address, endpoint, region, brick, keyDomain: key.domain };
    const { keys } = node.backups;
    const sealed = keys.seal(draft, asked);
    if (sealed === null) return this.#lacksKey(name);
    const work = { name: "make", encrypt: asked.encrypt } as const;
    const made = await node.backups.work.ask({ ...draft, sealed }, work);
    if (!made.ok) return made;
    const access = keys.accessTo({ ...draft, sealed: made.value.sealed });
    if (access === null) return this.#lacksKey(name);
    const { isEncrypted } = made.value;
    const result = await submit({
      type: "createRepository",
      name,
      ...draft,
      ...made.value,
      isConfirmed: !isEncrypted || identity !== "",
      rateBytes,
    });
    if (!result.ok) return refused(result.fault);
    return this.#onRepository(name, (repository) => {
      return { repository: summaryOf(repository), recoveryFile: recoveryFileText(name, access) };
    });
  }

  /** New credentials for a known repository. Only its recovery key allows that, if it has one. */
  async #replaceAccess(
    known: RepositoryRecord,
    asked: NewRepository,
  ): Promise<AdminReply<RepositoryMade>> {
    const { node, submit } = this.#deps;
    const { backups } = node;
    const { name, address, id } = known;
    const old = backups.keys.accessTo(known);
    if (old === null) return this.#lacksKey(name);
    if (address !== asked.address || !isEqual(asked.identity, old.identity)) {
      const message = `there is a repository ${name} already; to change its credentials, give the same address and its recovery file`;
      return faultReply("exists", message);
    }
    if (asked.encrypt && !known.isEncrypted) {
      const message = `there is a repository ${name} already, and it is not encrypted; choose another name and address, or say --no-encrypt to change its credentials`;
      return faultReply("exists", message);
    }
    const { endpoint, region, rateBytes, brick } = asked;
    const sealed = backups.keys.seal(known, asked);
    if (sealed === null) return this.#lacksKey(name);
    const reach = { endpoint, region, brick, sealed };
    const work = { name: "make", encrypt: false } as const;
    const opened = await backups.work.ask({ ...known, ...reach }, work);
    if (!opened.ok) return opened;
    const result = await submit({ type: "changeRepository", id, ...reach, rateBytes });
    if (!result.ok) return refused(result.fault);
    const access = { ...old, ...asked };
    return this.#onRepository(name, (repository) => {
      return { repository: summaryOf(repository), recoveryFile: recoveryFileText(name, access) };
    });
  }

  async repositoryList(): Promise<AdminReply<{ repositories: RepositorySummary[] }>> {
    const { node } = this.#deps;
    if (!(await node.control.refresh())) return noQuorum(node);
    const repositories = Object.values(node.control.state().repositories)
      .map(summaryOf)
      .sort((a, b) => (a.name < b.name ? -1 : 1));
    return { ok: true, value: { repositories } };
  }

  async repositoryConfirm(name: string, identity: string): Promise<AdminReply<RepositorySummary>> {
    const found = await this.#repository(name);
    if (!found.ok) return found;
    const access = this.#deps.node.backups.keys.accessTo(found.value);
    if (access === null) return this.#lacksKey(name);
    if (access.identity === "") {
      return faultReply("conflict", `repository ${name} is not encrypted, so it has no key`);
    }
    if (!isEqual(identity, access.identity)) {
      return faultReply("refused", `that is not the recovery key of repository ${name}`);
    }
    if (found.value.isConfirmed) return { ok: true, value: summaryOf(found.value) };
    return this.#changed(found.value, { type: "confirmRepository", id: found.value.id });
  }

  async repositoryTest(name: string): Promise<AdminReply<{ checks: StoreCheck[] }>> {
    const tested = await this.#work(name, { name: "test" });
    return tested.ok ? { ok: true, value: { checks: tested.value } } : tested;
  }

  async repositoryForget(name: string): Promise<AdminReply<RepositorySummary>> {
    const found = await this.#repository(name);
    if (!found.ok) return found;
    const { id } = found.value;
    const result = await this.#deps.submit({ type: "forgetRepository", id });
    return result.ok ? { ok: true, value: summaryOf(found.value) } : refused(result.fault);
  }

  repositoryPrune(name: string): Promise<AdminReply<{ freedBytes: number; laterBytes: number }>> {
    return this.#work(name, { name: "prune" });
  }

  async repositoryVerify(
    name: string,
    share: number,
  ): Promise<AdminReply<{ readBytes: number; damaged: BackupSummary[] }>> {
    const verified = await this.#work(name, { name: "verify", share });
    if (!verified.ok) return verified;
    const { readBytes, damaged } = verified.value;
    const { id } = repositoryNamed(this.#deps.node.control.state(), name) ?? { id: "" };
    // `endisk status` speaks of it until all is well.
    await this.#deps.submit({ type: "noteRepository", id, damagedCount: damaged.length });
    return { ok: true, value: { readBytes, damaged: damaged.map((one) => shown(name, one)) } };
  }

  async backupCreate(
    volumes: readonly string[],
    repository: string,
  ): Promise<AdminReply<{ backupStatuses: BackupStatusSummary[] }>> {
    const asked = await this.#volumesAnd(volumes, repository);
    if (!asked.ok) return asked;
    const { uuids } = asked.value;
    const { node, submit, random } = this.#deps;
    const [id, snapshot] = [random(16).toString("hex"), random(16).toString("hex")];
    const run = { id, snapshot, repository: asked.value.id, uuids, scheduled: false } as const;
    const begun = await submit({ type: "beginBackup", ...run });
    if (!begun.ok) return refused(begun.fault);
    if (!(await node.control.refresh())) return noQuorum(node);
    await this.#whenTaken(id, snapshot);
    const stats = await this.#stats();
    const state = node.control.state();
    const all = backupStatusesOf(state, stats);
    const isAsked = (one: BackupStatusSummary) =>
      one.repository === repository && uuids.includes(volumeCalled(state, one.volume)!.uuid);
    return { ok: true, value: { backupStatuses: all.filter(isAsked) } };
  }

  /** Waits until the run has its snapshot, so that what is written from here on is not in it. */
  async #whenTaken(run: string, snapshot: string): Promise<void> {
    const { control, host } = this.#deps.node;
    const untilMs = host.clock.nowMs() + snapshotMsMax;
    while (host.clock.nowMs() < untilMs) {
      const { backupRuns, snapshots } = control.state();
      const record = backupRuns[run];
      const isStuck = record === undefined || record.fault !== "";
      if (isStuck || snapshots.some(({ id }) => id === snapshot)) return;
      await pauseFor(host.clock, lookAgainMs);
    }
  }

  async backupList(
    repository: string,
    volume: string,
  ): Promise<AdminReply<{ backups: BackupSummary[] }>> {
    const found = await this.#work(repository, { name: "list" });
    if (!found.ok) return found;
    const state = this.#deps.node.control.state();
    const { clusterId } = state;
    const uuid = volumeCalled(state, volume)?.uuid ?? volume;
    // A volume that was renamed since keeps its backups.
    const isAsked = (one: FoundBackup) =>
      volume === "" || one.volume === volume || (one.uuid === uuid && one.clusterId === clusterId);
    const backups = found.value.filter(isAsked).map((one) => shown(repository, one));
    return { ok: true, value: { backups } };
  }

  /** Backups of equal content have the same digest. The oldest of them goes. */
  async backupDelete(repository: string, digest: string): Promise<AdminReply<BackupSummary>> {
    const found = await this.#backups(repository, digest);
    if (!found.ok) return found;
    const state = this.#deps.node.control.state();
    const used = backupsInUse(state, repositoryNamed(state, repository)!.id);
    const oldest = found.value.findLast(({ backup }) => !used.has(backup));
    if (oldest === undefined) {
      const { name } = [...used.values()][0]!;
      const message = `cannot delete backup ${digest}: volume ${name} is being restored from it; wait, or delete the volume for good`;
      return faultReply("conflict", message);
    }
    const removed = await this.#work(repository, { name: "remove", backup: oldest.backup });
    return removed.ok ? { ok: true, value: shown(repository, oldest) } : removed;
  }

  async backupLock(
    repository: string,
    digest: string,
    untilMs: number,
  ): Promise<AdminReply<BackupSummary>> {
    const found = await this.#backups(repository, digest);
    if (!found.ok) return found;
    const [newest] = found.value;
    const { backup, lockedUntilMs } = newest!;
    if (untilMs <= this.#deps.node.host.clock.wallMs()) {
      return faultReply("invalid", `cannot lock backup ${digest}: that time is past`);
    }
    if (untilMs < lockedUntilMs) {
      // Lists show the end of a lock in whole seconds.
      if (lockedUntilMs - untilMs < 1000) return { ok: true, value: shown(repository, newest!) };
      const until = new Date(lockedUntilMs).toISOString();
      const message = `backup ${digest} is locked until ${until}, and a lock is never made shorter`;
      return faultReply("conflict", message);
    }
    const locked = await this.#work(repository, { name: "lock", backup, untilMs });
    if (!locked.ok) return locked;
    return { ok: true, value: shown(repository, { ...newest!, lockedUntilMs: untilMs }) };
  }

  async backupSchedule(
    volumes: readonly string[],
    repository: string,
    rule: { everyMs: number; keep: KeepRule } | null,
  ): Promise<AdminReply<{ schedules: BackupSchedule[] }>> {
    const asked = await this.#volumesAnd(volumes, repository);
    if (!asked.ok) return asked;
    const { id, uuids } = asked.value;
    const command = { type: "setBackupSchedule", uuids, repository: id, rule } as const;
    const result = await this.#deps.submit(command);
    if (!result.ok) return refused(result.fault);
    const { node } = this.#deps;
    if (!(await node.control.refresh())) return noQuorum(node);
    const schedules = this.#schedules().filter((schedule) => schedule.repository === repository);
    return { ok: true, value: { schedules } };
  }

  async backupRestore(
    repository: string,
    digest: string,
    volume: string,
  ): Promise<AdminReply<VolumeSummary>> {
    const found = await this.#backups(repository, digest);
    if (!found.ok) return found;
    const { backup, digest: whole, sizeBytes, uuid: from } = found.value[0]!;
    const { node, restoreVolume, random } = this.#deps;
    const state = node.control.state();
    const { id, isEncrypted } = repositoryNamed(state, repository)!;
    const original = volumeByUuid(state, from);
    // What was secret outside stays so, unless the cluster itself has the volume in the clear.
    const encrypt = original === undefined ? isEncrypted : original.keyDomain !== undefined;
    const uuid = random(16).toString("hex");
    const copies = original?.copies ?? copiesUsual;
    const restore = { repository: id, digest: whole, backup };
    return restoreVolume({ name: volume, uuid, sizeBytes, copies, restore }, encrypt);
  }

  async backupStatuses(): Promise<
    AdminReply<{ backupStatuses: BackupStatusSummary[]; schedules: BackupSchedule[] }>
  > {
    const { node } = this.#deps;
    if (!(await node.control.refresh())) return noQuorum(node);
    const backupStatuses = backupStatusesOf(node.control.state(), await this.#stats());
    return { ok: true, value: { backupStatuses, schedules: this.#schedules() } };
  }

  #stats() {
    const { calls, control } = this.#deps.node;
    return askAllStats(calls, control.state());
  }

  #schedules(): BackupSchedule[] {
    const state = this.#deps.node.control.state();
    const names = new Map(Object.values(state.volumes).map(({ uuid, name }) => [uuid, name]));
    const repositories = new Map(
      Object.values(state.repositories).map(({ id, name }) => [id, name]),
    );
    return state.backupSchedules.flatMap(({ uuids, repository, everyMs, keep }) => {
      const volumes = uuids.flatMap((uuid) => names.get(uuid) ?? []).sort();
      if (volumes.length === 0) return [];
      const summary = { volumes, everyMs, keep: keepText(keep) };
      return [{ ...summary, repository: repositories.get(repository)! }];
    });
  }

  /** Backups whose digest begins so, newest first. All of them have the same content. */
  async #backups(repository: string, digest: string): Promise<AdminReply<FoundBackup[]>> {
    const found = await this.#work(repository, { name: "list" });
    if (!found.ok) return found;
    const all = found.value.filter((one) => one.digest.startsWith(digest));
    const digests = [...new Set(all.map((one) => one.digest))];
    if (digests.length === 0) {
      return faultReply("not_found", `repository ${repository} has no backup ${digest}`);
    }
    if (digests.length > 1) {
      const message = `${digests.length} backups in ${repository} begin with ${digest}; write more digits of the one that you mean`;
      return faultReply("conflict", message);
    }
    const { clusterId } = this.#deps.node.control.state();
    const ours = all.filter((one) => one.clusterId === clusterId);
    return { ok: true, value: ours.length > 0 ? ours : all };
  }

  async #work<Name extends WorkName>(
    repository: string,
    work: Extract<Work, { name: Name }>,
  ): Promise<AdminReply<WorkAnswer<Name>>> {
    const found = await this.#repository(repository);
    if (!found.ok) return found;
    return this.#deps.node.backups.work.ask(found.value as SealedRepository, work);
  }

  async #repository(name: string): Promise<AdminReply<RepositoryRecord>> {
    const { node } = this.#deps;
    if (!(await node.control.refresh())) return noQuorum(node);
    const repository = repositoryNamed(node.control.state(), name);
    if (repository !== undefined) return { ok: true, value: repository };
    return faultReply("not_found", `there is no repository ${name}`);
  }

  async #volumesAnd(
    names: readonly string[],
    repository: string,
  ): Promise<AdminReply<{ id: string; uuids: string[] }>> {
    const found = await this.#repository(repository);
    if (!found.ok) return found;
    const volumes: VolumeRecord[] = [];
    for (const name of names) {
      const volume = volumeCalled(this.#deps.node.control.state(), name);
      if (volume === undefined) return faultReply("not_found", `there is no volume ${name}`);
      volumes.push(volume);
    }
    return { ok: true, value: { id: found.value.id, uuids: volumes.map(({ uuid }) => uuid) } };
  }

  async #onRepository<Value>(
    name: string,
    read: (repository: RepositoryRecord) => Value,
  ): Promise<AdminReply<Value>> {
    const found = await this.#repository(name);
    return found.ok ? { ok: true, value: read(found.value) } : found;
  }

  async #changed(
    { name }: RepositoryRecord,
    command: Command,
  ): Promise<AdminReply<RepositorySummary>> {
    const result = await this.#deps.submit(command);
    return result.ok ? this.#onRepository(name, summaryOf) : refused(result.fault);
  }

  #lacksKey(name: string) {
    const message = `this brick does not have the key of repository ${name} yet; try again shortly`;
    return faultReply("unavailable", message);
  }
}

/** Takes as long for every key that is wrong. */
function isEqual(typed: string, right: string): boolean {
  const [one, other] = [typed, right].map((text) => Buffer.from(text)) as [Buffer, Buffer];
  return one.length === other.length && timingSafeEqual(one, other);
}

function summaryOf(repository: RepositoryRecord): RepositorySummary {
  const { name, address, isEncrypted, isConfirmed, rateBytes, brick } = repository;
  return { name, address, encrypted: isEncrypted, confirmed: isConfirmed, rateBytes, brick };
}

function shown(repository: string, found: FoundBackup): BackupSummary {
  const { backup: _backup, uuid: _uuid, ...summary } = found;
  return { repository, ...summary };
}
