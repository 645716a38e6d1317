import {
  type SnapshotRecord,
  snapshotById,
  type VolumeRecord,
  volumeByUuid,
  volumeCalled,
} from "../../../brick/cluster/cluster-state.ts";
import { type KeepRule, keepText } from "../../../brick/cluster/keep-rule.ts";
import {
  newestRecoveryPoint,
  oldestRecoveryPoint,
  recoveryPointCount,
} from "../../../brick/cluster/recovery-points.ts";
import type { SnapshotReader } from "../../../brick/volume/past/snapshot-reader.ts";
import { faultCodeOf } from "../../backup/store-fault.ts";
import type { BrickNode } from "../../node/brick-node.ts";
import { askAllStats } from "../../node/brick-stats.ts";
import type { CommandFault, CommandResult } from "../../state/command-result.ts";
import type { Command } from "../../state/commands.ts";
import { type PastPoint, pastPointAt } from "../../state/past-points.ts";
import { snapshotsOf } from "../../state/snapshot-commands.ts";
import { type FaultReply, faultReply, noQuorum, refusalOf, refused } from "../admin/faults.ts";
import type { AdminReply, VolumeSummary } from "../api.ts";
import type {
  ChangedRanges,
  FromPast,
  JournalSummary,
  PastChoice,
  PastSummary,
  ScheduleSummary,
  SnapshotBackend,
  SnapshotChoice,
  SnapshotDigest,
  SnapshotSummary,
} from "../snapshot-api.ts";
import { checkUse } from "../volumes/volume-use.ts";
import { PastBytes } from "./history-bytes.ts";
import { changedRanges, readRange } from "./snapshot-reads.ts";

/** Clocks of the caller and of this brick may differ by this. */
const clockSlackMs = 60_000;
/** A rollback is answered once every reachable brick acts on it, or after this. */
const settleMsMax = 10_000;
const choicesShownMax = 5;

export interface SnapshotAdminDeps {
  readonly node: BrickNode;
  submit(command: Command): Promise<CommandResult>;
  /** Unpredictable bytes. */
  random(bytes: number): Buffer;
  volumeShow(name: string): Promise<AdminReply<VolumeSummary>>;
}

/** Carries out calls about snapshots, clones, rollback and journals. */
export class SnapshotAdmin implements SnapshotBackend {
  readonly #deps: SnapshotAdminDeps;

  constructor(deps: SnapshotAdminDeps) {
    this.#deps = deps;
  }

  async create(
    id: string,
    name: string,
    volumes: readonly string[],
  ): Promise<AdminReply<SnapshotSummary>> {
    const found = await this.#volumes(volumes);
    if (!found.ok) return found;
    const uuids = found.value.map(({ uuid }) => uuid);
    const taken = await this.#take(id, name, uuids);
    return taken === null ? this.#shown(id) : taken;
  }

  async list(volume: string): Promise<AdminReply<PastSummary>> {
    const found = await this.#volumes(volume === "" ? [] : [volume]);
    return found.ok ? { ok: true, value: await this.#pastOf(found.value) } : found;
  }

  async delete(choice: SnapshotChoice): Promise<AdminReply<SnapshotSummary>> {
    const snapshot = await this.#chosen(choice);
    if (!snapshot.ok) return snapshot;
    const { id } = snapshot.value;
    const was = this.#summary(snapshot.value, await this.#pastBytes());
    const result = await this.#deps.submit({ type: "deleteSnapshots", ids: [id], why: "asked" });
    return result.ok ? { ok: true, value: was } : refused(result.fault);
  }

  async lock(choice: SnapshotChoice, untilMs: number): Promise<AdminReply<SnapshotSummary>> {
    const snapshot = await this.#chosen(choice);
    if (!snapshot.ok) return snapshot;
    const { id } = snapshot.value;
    const result = await this.#deps.submit({ type: "lockSnapshot", id, untilMs });
    return refusalOf(result) ?? this.#shown(id);
  }

  async digests(choice: SnapshotChoice): Promise<AdminReply<{ digests: SnapshotDigest[] }>> {
    const snapshot = await this.#chosen(choice);
    if (!snapshot.ok) return snapshot;
    const { id, volumes } = snapshot.value;
    const digests: SnapshotDigest[] = [];
    try {
      for (const uuid of Object.keys(volumes)) {
        const digest = await this.#deps.node.backups.digestOf(uuid, id);
        if (digest === null) return faultReply("not_found", "the snapshot was deleted meanwhile");
        digests.push({ volume: this.#namesOf([uuid])[0]!, digest });
      }
    } catch (error) {
      // Perhaps the bricks with its data are away.
      if (!(error instanceof Error)) throw error;
      return faultReply(faultCodeOf(error), `the snapshot cannot be read now: ${error.message}`);
    }
    return { ok: true, value: { digests } };
  }

  async schedule(
    volumes: readonly string[],
    keep: KeepRule | null,
  ): Promise<AdminReply<PastSummary>> {
    const found = await this.#volumes(volumes);
    if (!found.ok) return found;
    const uuids = found.value.map(({ uuid }) => uuid);
    const result = await this.#deps.submit({ type: "setSchedule", uuids, keep });
    return refusalOf(result) ?? this.#fresh(() => this.#pastOf(found.value));
  }

  async journal(
    name: string,
    rule: { windowMs: number; everyMs: number } | null,
  ): Promise<AdminReply<PastSummary>> {
    const found = await this.#volumes([name]);
    if (!found.ok) return found;
    const { uuid } = found.value[0]!;
    const result = await this.#deps.submit({ type: "setJournal", uuid, journal: rule });
    return refusalOf(result) ?? this.#fresh(() => this.#pastOf(found.value));
  }

  async changes(
    choice: SnapshotChoice,
    since: string,
    fromBytes: number,
  ): Promise<AdminReply<ChangedRanges>> {
    const opened = await this.#open(choice, since);
    if (!opened.ok) return opened;
    return changedRanges(opened.value, fromBytes, since !== "", this.#deps.node.host.clock);
  }

  async read(
    choice: SnapshotChoice,
    offsetBytes: number,
    lengthBytes: number,
  ): Promise<AdminReply<Buffer>> {
    const opened = await this.#open(choice, "");
    if (!opened.ok) return opened;
    const { sizeBytes } = opened.value;
    if (offsetBytes + lengthBytes <= sizeBytes) {
      return readRange(opened.value, offsetBytes, lengthBytes);
    }
    const message = `byte ${offsetBytes + lengthBytes} is beyond the end: the volume has ${sizeBytes} bytes in this snapshot`;
    return faultReply("invalid", message);
  }

  /** `since`: the name of an older snapshot to compare with; "": none. */
  async #open(choice: SnapshotChoice, since: string): Promise<AdminReply<SnapshotReader>> {
    const chosen = await this.#chosen(choice);
    if (!chosen.ok) return chosen;
    const { id, name, volumes } = chosen.value;
    const { control, volumes: all } = this.#deps.node;
    const uuids = Object.keys(volumes);
    const wanted = volumeCalled(control.state(), choice.volume)?.uuid;
    if (wanted === undefined && uuids.length > 1) {
      const names = this.#namesOf(uuids).join(", ");
      return faultReply("conflict", `snapshot ${name} has several volumes: name one of ${names}`);
    }
    const volume = wanted ?? uuids[0]!;
    const isOlder = (one: SnapshotRecord) =>
      isCalled(one, since) && one.volumes[volume] !== undefined;
    const older = control.state().snapshots.find(isOlder);
    if (since !== "" && older === undefined) {
      return faultReply("not_found", `the volume has no snapshot ${since} to compare with`);
    }
    const reader = all.openSnapshot({ snapshot: id, volume, older: older?.id ?? "" });
    if (reader !== null) return { ok: true, value: reader };
    return faultReply("not_found", `there is no snapshot ${name}`);
  }

  async clone(
    source: string,
    name: string,
    from: PastChoice,
    readOnly: boolean,
  ): Promise<AdminReply<FromPast>> {
    const found = await this.#volumes([source]);
    if (!found.ok) return found;
    const volume = found.value[0]!;
    const past = this.#past(volume, from);
    if ("fault" in past) return past;
    const { branch, generation, takenMs } = past;
    const uuid = this.#deps.random(16).toString("hex");
    const point = { uuid: volume.uuid, branch, generation };
    const command = { type: "cloneVolume", uuid, name, from: point, readOnly } as const;
    const result = await this.#deps.submit(command);
    return result.ok ? this.#fromPast(name, takenMs, "") : refused(result.fault);
  }

  /** Takes a snapshot of the present first, by which the rollback can be undone. */
  async rollback(name: string, to: PastChoice, force: boolean): Promise<AdminReply<FromPast>> {
    const { node, submit, random } = this.#deps;
    const found = await this.#volumes([name]);
    if (!found.ok) return found;
    const volume = found.value[0]!;
    const { uuid } = volume;
    const past = this.#past(volume, to);
    if ("fault" in past) return past;
    const use = await checkUse(node, "roll back", volume, force);
    if (!use.ok) return use;
    const undo = random(16).toString("hex");
    const undoName = this.#undoName(uuid);
    const refusal = await this.#take(undo, undoName, [uuid]);
    if (refusal !== null) return refusal;
    const { branch, generation, takenMs } = past;
    const point = { branch, generation };
    const result = await submit({ type: "rollbackVolume", uuid, to: point, undo });
    if (!result.ok) return refused(result.fault);
    if (!(await node.volumes.units.settle(uuid, settleMsMax))) {
      const message = `volume ${name} is rolled back, but not every brick has said that it acts on it; log in to the volume again before you use it`;
      return faultReply("unavailable", message);
    }
    return this.#fromPast(name, takenMs, undoName);
  }

  /** A volume may go back and forth within a second. */
  #undoName(uuid: string): string {
    const { control, host } = this.#deps.node;
    const taken = new Set(snapshotsOf(control.state(), uuid).map(({ name }) => name));
    const first = `before-rollback-${timeInName(host.clock.wallMs())}`;
    let name = first;
    for (let count = 2; taken.has(name); count += 1) name = `${first}-${count}`;
    return name;
  }

  /** null: the snapshot was taken. */
  async #take(id: string, name: string, uuids: readonly string[]): Promise<FaultReply | null> {
    const { snapshots } = this.#deps.node.volumes;
    const taken = await snapshots.take({ id, name, kind: "named", uuids });
    return taken.ok ? null : refused(taken.fault as CommandFault);
  }

  async #fromPast(name: string, takenMs: number, undo: string): Promise<AdminReply<FromPast>> {
    const volume = await this.#deps.volumeShow(name);
    return volume.ok ? { ok: true, value: { volume: volume.value, takenMs, undo } } : volume;
  }

  #past(volume: VolumeRecord, { snapshot, atMs }: PastChoice): PastPoint | FaultReply {
    const state = this.#deps.node.control.state();
    const { uuid, name } = volume;
    if (snapshot === "") {
      if (atMs > this.#deps.node.host.clock.wallMs() + clockSlackMs) {
        const message = `volume ${name} cannot go to ${new Date(atMs).toISOString()}: that time is still to come`;
        return faultReply("invalid", message);
      }
      const found = pastPointAt(state, uuid, atMs);
      if (found !== null) return found;
      const message = `volume ${name} has no snapshot or recovery point from that time or before; \`endisk snapshot list --volume ${name}\` shows what there is`;
      return faultReply("not_found", message);
    }
    const named = state.snapshots.find(
      (one) => isCalled(one, snapshot) && one.volumes[uuid] !== undefined,
    );
    if (named !== undefined) return { ...named.volumes[uuid]!, takenMs: named.takenMs };
    return faultReply("not_found", `volume ${name} has no snapshot ${snapshot}`);
  }

  /** The volumes of these names, from a state at least as new as the call. */
  async #volumes(names: readonly string[]): Promise<AdminReply<VolumeRecord[]>> {
    const { node } = this.#deps;
    if (!(await node.control.refresh())) return noQuorum(node);
    const volumes: VolumeRecord[] = [];
    for (const name of names) {
      const volume = volumeCalled(node.control.state(), name);
      if (volume === undefined) return faultReply("not_found", `there is no volume ${name}`);
      volumes.push(volume);
    }
    return { ok: true, value: volumes };
  }

  async #chosen({ name, volume }: SnapshotChoice): Promise<AdminReply<SnapshotRecord>> {
    const volumes = await this.#volumes(volume === "" ? [] : [volume]);
    if (!volumes.ok) return volumes;
    const [only] = volumes.value;
    const found = this.#deps.node.control
      .state()
      .snapshots.filter(
        (one) =>
          isCalled(one, name) && (only === undefined || one.volumes[only.uuid] !== undefined),
      );
    if (found.length === 1) return { ok: true, value: found[0]! };
    if (found.length === 0) return faultReply("not_found", `there is no snapshot ${name}`);
    const choices = found.slice(0, choicesShownMax).map(({ id, volumes }) => {
      return `${id} of ${this.#namesOf(Object.keys(volumes))[0]}`;
    });
    const message = `${found.length} snapshots are called ${name}: choose one by --volume, or give its id (${choices.join(", ")})`;
    return faultReply("conflict", message);
  }

  async #shown(id: string): Promise<AdminReply<SnapshotSummary>> {
    const { node } = this.#deps;
    if (!(await node.control.refresh())) return noQuorum(node);
    const snapshot = snapshotById(node.control.state(), id);
    if (snapshot === undefined) return faultReply("not_found", "the snapshot is deleted again");
    return { ok: true, value: this.#summary(snapshot, await this.#pastBytes()) };
  }

  async #fresh<Value>(read: () => Promise<Value>): Promise<AdminReply<Value>> {
    const { node } = this.#deps;
    return (await node.control.refresh()) ? { ok: true, value: await read() } : noQuorum(node);
  }

  async #pastBytes(): Promise<PastBytes> {
    const { calls, control } = this.#deps.node;
    const stats = await askAllStats(calls, control.state());
    return new PastBytes(control.state(), stats.values());
  }

  /** None given: all volumes. */
  async #pastOf(volumes: readonly VolumeRecord[]): Promise<PastSummary> {
    const bytes = await this.#pastBytes();
    const state = this.#deps.node.control.state();
    const wanted = volumes.map(({ uuid }) => uuid);
    const concerns = (uuids: readonly string[]) =>
      wanted.length === 0 || uuids.some((uuid) => wanted.includes(uuid));
    const snapshots = state.snapshots
      .filter((snapshot) => concerns(Object.keys(snapshot.volumes)))
      .sort((a, b) => b.takenMs - a.takenMs || (a.name < b.name ? -1 : 1))
      .map((snapshot) => this.#summary(snapshot, bytes));
    const schedules = state.schedules
      .filter(({ uuids }) => concerns(uuids))
      .map(({ uuids, keep, takenMs }): ScheduleSummary => {
        return { volumes: this.#namesOf(uuids), keep: keepText(keep), takenMs };
      });
    const journals = Object.keys(state.journals)
      .filter((uuid) => concerns([uuid]))
      .map((uuid) => this.#journal(uuid, bytes));
    return { snapshots, schedules, journals };
  }

  #journal(uuid: string, bytes: PastBytes): JournalSummary {
    const journal = this.#deps.node.control.state().journals[uuid]!;
    return {
      volume: this.#namesOf([uuid])[0]!,
      windowMs: journal.windowMs,
      everyMs: journal.everyMs,
      recoveryPointCount: recoveryPointCount(journal),
      oldestMs: 1000 * (oldestRecoveryPoint(journal)?.wallS ?? 0),
      newestMs: 1000 * (newestRecoveryPoint(journal)?.wallS ?? 0),
      onlyBytes: bytes.ofJournal(uuid, journal),
    };
  }

  #summary(snapshot: SnapshotRecord, bytes: PastBytes): SnapshotSummary {
    const { id, name, takenMs, scheduled, lockedUntilMs, volumes } = snapshot;
    const { clusterTimeMs, wallTimeMs } = this.#deps.node.control.state();
    const leftMs = lockedUntilMs - clusterTimeMs;
    return {
      id,
      name,
      takenMs,
      scheduled,
      lockedUntilMs: leftMs <= 0 ? 0 : wallTimeMs + leftMs,
      volumes: this.#namesOf(Object.keys(volumes)),
      onlyBytes: bytes.ofSnapshot(snapshot),
    };
  }

  #namesOf(uuids: readonly string[]): string[] {
    const state = this.#deps.node.control.state();
    const nameOf = (uuid: string) =>
      volumeByUuid(state, uuid)?.name ?? `${state.deleted[uuid]?.name ?? uuid} (deleted)`;
    return uuids.map(nameOf).sort();
  }
}

function isCalled({ name, id }: SnapshotRecord, given: string): boolean {
  return name === given || id === given;
}

/** "2026-12-24-130507", in UTC. */
function timeInName(wallMs: number): string {
  const [date, time] = new Date(wallMs).toISOString().split("T");
  return `${date}-${time!.slice(0, 8).replaceAll(":", "")}`;
}
