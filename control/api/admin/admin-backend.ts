import { randomBytes } from "node:crypto";
import {
  brickOf,
  isReachable,
  type RebalanceMode,
  type VolumeRecord,
  volumeByUuid,
  volumeCalled,
  volumeNamed,
} from "../../../brick/cluster/cluster-state.ts";
import type { ChapRecord } from "../../../brick/cluster/initiator-records.ts";
import type { BrickNode } from "../../node/brick-node.ts";
import { askAllStats, askStats, mappedBytes } from "../../node/brick-stats.ts";
import { forceQuorum } from "../../node/force-quorum.ts";
import type { CommandResult } from "../../state/command-result.ts";
import type { Command, CommandOf } from "../../state/commands.ts";
import type {
  AdminFault,
  AdminReply,
  BrickDetail,
  BrickSummary,
  ClusterStatus,
  EventSummary,
  InitiatorSummary,
  JoinDetails,
  JoinGrant,
  VolumeSummary,
} from "../api.ts";
import type { AdminBackend } from "../backend.ts";
import type { BackupBackend } from "../backup-api.ts";
import { BackupAdmin } from "../backups/backup-admin.ts";
import { lossRefusal } from "../bricks/brick-removal.ts";
import type { SnapshotBackend } from "../snapshot-api.ts";
import { SnapshotAdmin } from "../snapshots/snapshot-admin.ts";
import { type Deletion, deleteVolume, restoreVolume } from "../volumes/volume-deletion.ts";
import { dropTail } from "../volumes/volume-tail.ts";
import { checkUse } from "../volumes/volume-use.ts";
import {
  type AllStats,
  brickSummary,
  clusterStatus,
  deletedVolumes,
  eventSummaries,
  initiatorSummaries,
  volumeSummary,
} from "./cluster-status.ts";
import { faultReply, noQuorum, refusalOf, refused } from "./faults.ts";

/** Carries out administration calls; every brick can do so for the whole cluster. */
export class NodeBackend implements AdminBackend {
  readonly #node: BrickNode;
  readonly #random: (bytes: number) => Buffer;
  readonly #by: string | undefined;

  /**
   * `random` returns unpredictable bytes; in the simulator they come from the seed. `by`: who asks,
   * for the event log.
   */
  constructor(node: BrickNode, random: (bytes: number) => Buffer = randomBytes, by?: string) {
    this.#node = node;
    this.#random = random;
    this.#by = by;
  }

  get snapshots(): SnapshotBackend {
    return new SnapshotAdmin({
      node: this.#node,
      submit: (command) => this.#submit(command),
      random: this.#random,
      volumeShow: (name) => this.volumeShow(name),
    });
  }

  get backups(): BackupBackend {
    return new BackupAdmin({
      node: this.#node,
      submit: (command) => this.#submit(command),
      random: this.#random,
      restoreVolume: (wanted, encrypt) => this.#createVolume(wanted, encrypt),
    });
  }

  async ready(): Promise<AdminReply<null>> {
    const { control, host } = this.#node;
    const isLed = control.leaseValid(host.clock.nowMs()) || (await control.refresh());
    return isLed ? { ok: true, value: null } : noQuorum(this.#node);
  }

  async status(): Promise<AdminReply<ClusterStatus>> {
    return this.#fresh(async () => clusterStatus(this.#node, await this.#gather()));
  }

  async events(since: number): Promise<AdminReply<{ events: EventSummary[] }>> {
    return this.#fresh(async () => ({
      events: eventSummaries(this.#node.control.events(), since),
    }));
  }

  async brickShow(number: number): Promise<AdminReply<BrickDetail>> {
    return this.#fresh(async () => {
      const brick = brickOf(this.#node.control.state(), number);
      if (brick === undefined) return notFound(`there is no brick ${number}`);
      const stats = isReachable(brick) ? await askStats(this.#node.calls, number) : null;
      return {
        brick: brickSummary(this.#node, brick, stats ?? undefined),
        shardsLed: stats?.shardsLed ?? 0,
        shardsMember: stats?.shardsMember ?? 0,
        shardsCandidate: stats?.shardsCandidate ?? 0,
        chunkCount: stats?.chunkCount ?? 0,
        chunkBytes: stats?.chunkBytes ?? 0,
        dedupHits: stats?.dedupHits ?? 0,
        dedupBytes: stats?.dedupBytes ?? 0,
      };
    });
  }

  brickDrain(number: number, cancel: boolean): Promise<AdminReply<BrickSummary>> {
    return this.#onBrick(number, { type: "drainBrick", number, drain: !cancel });
  }

  brickUse(number: number): Promise<AdminReply<BrickSummary>> {
    return this.#onBrick(number, { type: "useSpare", number });
  }

  rebalance(mode: RebalanceMode): Promise<AdminReply<null>> {
    return this.#done({ type: "setRebalance", mode });
  }

  forceQuorum(lost: readonly number[], acceptLoss: boolean): Promise<AdminReply<null>> {
    return forceQuorum(this.#node, { lost: [...new Set(lost)], acceptLoss });
  }

  async brickRemove(number: number, lost: boolean, acceptLoss: boolean) {
    const refusal = lost && !acceptLoss ? await lossRefusal(this.#node, number) : null;
    if (refusal !== null) return refusal;
    const drained = await this.#isDrained(number);
    const removal = { type: "removeBrick", number, drained, force: lost, acceptLoss } as const;
    return this.#onBrick(number, removal);
  }

  /** Whether every shard has a primary and was found fully replicated since the drain began. */
  async #isDrained(number: number): Promise<boolean> {
    if (!(await this.#node.control.refresh())) return false;
    const state = this.#node.control.state();
    const status = brickOf(state, number)?.status;
    if (status !== "draining" && status !== "failed") return false;
    const stats = [...(await this.#gather()).values()];
    // A brick that does not know of the drain yet reports an older state.
    if (stats.some((one) => one.stateVersion < state.version)) return false;
    const led = stats.reduce((sum, one) => sum + one.shardsLed, 0);
    return led === state.shards.length && stats.every((one) => one.repairPending === 0);
  }

  async volumeCreate(
    name: string,
    sizeBytes: number,
    copies: number,
    encrypt: boolean,
    uuid = this.#random(16).toString("hex"),
  ): Promise<AdminReply<VolumeSummary>> {
    const made = await this.#createVolume({ name, uuid, sizeBytes, copies }, encrypt);
    if (made.ok || made.fault.code !== "exists") return made;
    // The call may be a repetition, whose first answer was lost.
    const there = await this.volumeShow(name);
    if (!there.ok) return there.fault.code === "not_found" ? made : there;
    if (there.value.uuid !== uuid) return made;
    const asked = { sizeBytes, copies, encrypted: encrypt };
    const differences = (["sizeBytes", "copies", "encrypted"] as const)
      .filter((field) => there.value[field] !== asked[field])
      .map((field) => `${field} is ${there.value[field]}, not ${asked[field]}`);
    if (differences.length === 0) return there;
    const message = `cannot create volume ${name}: it exists with uuid ${uuid}, but ${differences.join(", and ")}; choose another name and uuid`;
    return { ok: false, fault: { code: "exists", message } };
  }

  async #createVolume(
    wanted: Omit<CommandOf<"createVolume">, "type" | "degradedWrites" | "keyDomain">,
    encrypt: boolean,
  ): Promise<AdminReply<VolumeSummary>> {
    const { name, uuid, copies } = wanted;
    const key = encrypt ? await this.#newKey(name, uuid, copies) : null;
    if (key?.ok === false) return key;
    const keyDomain = key !== null && { keyDomain: key.value };
    const command = {
      type: "createVolume",
      ...wanted,
      degradedWrites: true,
      ...keyDomain,
    } as const;
    return this.#onVolume(name, command);
  }

  /**
   * Makes a volume key on enough bricks and returns its domain. Does nothing if the name is taken.
   */
  async #newKey(name: string, uuid: string, copies: number): Promise<AdminReply<number>> {
    const { control, keys } = this.#node;
    if (!(await control.refresh())) return noQuorum(this.#node);
    if (volumeNamed(control.state(), name) !== undefined) {
      return { ok: false, fault: { code: "exists", message: `there is a volume ${name} already` } };
    }
    const made = await keys.make(uuid, copies);
    if (made.ok) return { ok: true, value: made.domain };
    const message = `cannot create volume ${name} encrypted: ${made.reason}`;
    return { ok: false, fault: { code: "unavailable", message } };
  }

  async volumeShow(name: string): Promise<AdminReply<VolumeSummary>> {
    return this.#fresh(async () => this.#volumeNamed(name));
  }

  async volumeResize(
    name: string,
    sizeBytes: number,
    shrink: boolean,
    force: boolean,
  ): Promise<AdminReply<VolumeSummary>> {
    const command = { type: "resizeVolume", name, sizeBytes, shrink } as const;
    if (!shrink) return this.#onVolume(name, command);
    if (!(await this.#node.control.refresh())) return noQuorum(this.#node);
    const uuid = volumeCalled(this.#node.control.state(), name)?.uuid;
    // Without a volume the command must not shrink one that appears meanwhile.
    if (uuid === undefined) return this.#onVolume(name, { ...command, shrink: false });
    const fault = await dropTail(this.#node, name, sizeBytes, force);
    return fault === null ? this.#onVolume(name, { ...command, uuid }) : { ok: false, fault };
  }

  async volumeRename(name: string, to: string, force: boolean): Promise<AdminReply<VolumeSummary>> {
    const node = this.#node;
    if (!(await node.control.refresh())) return noQuorum(node);
    const volume = volumeCalled(node.control.state(), name);
    const other = volumeNamed(node.control.state(), to);
    const isDone = volume === undefined ? other?.formerName === name : volume === other;
    if (isDone) return this.volumeShow(to);
    if (volume === undefined) return faultReply("not_found", `there is no volume ${name}`);
    if (other !== undefined) {
      return faultReply("exists", `cannot rename volume ${name}: there is a volume ${to} already`);
    }
    const use = await checkUse(node, "rename", volume, force);
    if (!use.ok) return use;
    const { uuid } = volume;
    return this.#onVolume(to, { type: "renameVolume", uuid, name: to, sessions: use.value });
  }

  async volumeProtect(name: string, copies: number) {
    return this.#onVolume(name, { type: "protectVolume", name, copies });
  }

  async volumePin(name: string, brick: number | null) {
    return this.#onVolume(name, { type: "pinVolume", name, brick });
  }

  async volumeDelete(name: string, force: boolean, now: boolean) {
    const deletion = await this.#deletion(() =>
      deleteVolume(this.#node, name, { force, now, by: this.#by }),
    );
    if (!deletion.ok) return deletion;
    return this.#fresh(async () => {
      const all = deletedVolumes(this.#node, mappedBytes(await this.#gather()));
      return { deleted: all.find(({ uuid }) => uuid === deletion.value) ?? null };
    });
  }

  async volumeUndelete(name: string, as: string): Promise<AdminReply<VolumeSummary>> {
    const restored = await this.#deletion(() =>
      restoreVolume(this.#node, name, { as, by: this.#by }),
    );
    if (!restored.ok) return restored;
    return this.#fresh(async () => {
      const volume = volumeByUuid(this.#node.control.state(), restored.value);
      if (volume === undefined) return notFound(`volume ${name} is deleted again`);
      return this.#volume(volume);
    });
  }

  /** Resolves to the volume's uuid. */
  async #deletion(act: () => Promise<Deletion>): Promise<AdminReply<string>> {
    if (!(await this.#node.control.refresh())) return noQuorum(this.#node);
    const deletion = await act();
    if ("uuid" in deletion) return { ok: true, value: deletion.uuid };
    return "refused" in deletion ? refused(deletion.refused) : { ok: false, fault: deletion.fault };
  }

  async volumeAllow(name: string, initiator: string, lun: number) {
    const chosen = lun < 0 ? null : lun;
    return this.#onVolume(name, { type: "allowVolume", name, initiator, lun: chosen });
  }

  async volumeDeny(name: string, initiator: string): Promise<AdminReply<VolumeSummary>> {
    return this.#onVolume(name, { type: "denyVolume", name, initiator });
  }

  async volumeOpen(name: string, open: boolean): Promise<AdminReply<VolumeSummary>> {
    return this.#onVolume(name, { type: "openVolume", name, open });
  }

  async volumeLoopback(name: string): Promise<AdminReply<VolumeSummary>> {
    return this.#onVolume(name, { type: "allowLoopback", name });
  }

  async initiatorList(): Promise<AdminReply<{ initiators: InitiatorSummary[] }>> {
    return this.#fresh(async () => ({
      initiators: initiatorSummaries(this.#node.control.state()),
    }));
  }

  async initiatorShow(name: string): Promise<AdminReply<InitiatorSummary>> {
    return this.#fresh(async () => {
      const known = initiatorSummaries(this.#node.control.state());
      const found = known.find((one) => one.name === name);
      return found ?? notFound(`there is no initiator ${name}`);
    });
  }

  async initiatorSet(
    name: string,
    chap: ChapRecord | null,
    replace: boolean,
  ): Promise<AdminReply<InitiatorSummary>> {
    const result = await this.#submit({ type: "setInitiator", name, chap, replace });
    return result.ok ? this.initiatorShow(name) : refused(result.fault);
  }

  async initiatorRemove(name: string): Promise<AdminReply<null>> {
    return this.#done({ type: "removeInitiator", name });
  }

  async discoveryChap(chap: ChapRecord | null): Promise<AdminReply<null>> {
    return this.#done({ type: "setDiscoveryChap", chap });
  }

  async tokenAdd(id: string, hash: string, validMs: number): Promise<AdminReply<null>> {
    return this.#done({ type: "addJoinToken", id, hash, lifeMs: validMs });
  }

  async tokenHash(id: string): Promise<AdminReply<string>> {
    return this.#fresh(async () => {
      const state = this.#node.control.state();
      const token = state.joinTokens[id];
      return token === undefined ? notFound("there is no such token") : token.hash;
    });
  }

  async join(
    tokenId: string,
    details: JoinDetails,
  ): Promise<AdminReply<Omit<JoinGrant, "secret">>> {
    const hash = await this.tokenHash(tokenId);
    if (!hash.ok) return hash;
    const { control } = this.#node;
    const command: Command = { type: "joinBrick", tokenId, tokenHash: hash.value, ...details };
    const result = await this.#submit(command);
    if (!result.ok) return refused(result.fault);
    const state = control.state();
    const peers = Object.values(state.bricks)
      .filter((brick) => brick.number !== result.value && brick.status !== "removed")
      .map(({ number, peerAddress, apiAddress }) => ({ number, peerAddress, apiAddress }));
    return { ok: true, value: { clusterId: state.clusterId, number: result.value, peers } };
  }

  #submit(command: Command): Promise<CommandResult> {
    return this.#node.control.submit(command, this.#by);
  }

  /** Reads from a cluster state that is at least as new as the call. */
  async #fresh<T>(read: () => Promise<T | FaultAnswer>): Promise<AdminReply<T>> {
    if (!(await this.#node.control.refresh())) return noQuorum(this.#node);
    const value = await read();
    return value instanceof FaultAnswer ? { ok: false, fault: value.fault } : { ok: true, value };
  }

  async #done(command: Command): Promise<AdminReply<null>> {
    return refusalOf(await this.#submit(command)) ?? { ok: true, value: null };
  }

  async #onBrick(number: number, command: Command): Promise<AdminReply<BrickSummary>> {
    const refusal = refusalOf(await this.#submit(command));
    if (refusal !== null) return refusal;
    return this.#fresh(async () => {
      const brick = brickOf(this.#node.control.state(), number);
      return brick === undefined
        ? notFound(`there is no brick ${number}`)
        : brickSummary(this.#node, brick);
    });
  }

  async #onVolume(name: string, command: Command): Promise<AdminReply<VolumeSummary>> {
    return refusalOf(await this.#submit(command)) ?? this.volumeShow(name);
  }

  async #volumeNamed(name: string): Promise<VolumeSummary | FaultAnswer> {
    const volume = volumeCalled(this.#node.control.state(), name);
    if (volume === undefined) return notFound(`there is no volume ${name}`);
    return this.#volume(volume);
  }

  #gather(): Promise<AllStats> {
    return askAllStats(this.#node.calls, this.#node.control.state());
  }

  async #volume(volume: VolumeRecord): Promise<VolumeSummary> {
    const stats = await this.#gather();
    const reports = { stats, mapped: mappedBytes(stats) };
    return volumeSummary(this.#node.control.state(), volume, reports);
  }
}

/** Lets a read answer with a fault. */
class FaultAnswer {
  readonly fault: AdminFault;
  constructor(fault: AdminFault) {
    this.fault = fault;
  }
}

function notFound(message: string): FaultAnswer {
  return new FaultAnswer({ code: "not_found", message });
}
