import { randomBytes } from "node:crypto";
import { existsSync, mkdirSync, realpathSync, renameSync, rmSync, symlinkSync } from "node:fs";
import { readlink } from "node:fs/promises";
import { dirname, join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { z } from "zod";
import { KeyedTurns } from "../../brick/platform/keyed-turns.ts";
import { devicePathOf } from "../../control/api/hosts/multipath-config.ts";
import type { Volume } from "../../control/api/resources/cluster-resources.ts";
import { CommandError, exitCode } from "../exit-codes.ts";
import { failQueuedIo, hasLiveSession, withChosenPortals } from "../linux/attach/access-io.ts";
import {
  connectDisk,
  disconnectDisk,
  growDiskTo,
  isConnected,
  releaseDisk,
} from "../linux/attach/connect-disk-io.ts";
import { type DiskRecords, diskRecord, diskRecordsIn } from "../linux/attach/disk-records-io.ts";
import { requireHostTools } from "../linux/attach/host-faults-io.ts";
import { type HostMachine, sizeBytesOf } from "../linux/attach/host-machine-io.ts";
import { diskOf, type Session, sessionsOf } from "../linux/attach/iscsi-sessions-io.ts";
import { findMap, type MultipathMap } from "../linux/attach/multipath-map-io.ts";
import { StuckPathError } from "../linux/attach/stuck-paths-io.ts";
import { watchDisks } from "../linux/attach/watch-disks-io.ts";
import {
  type Cluster,
  destroyVolume,
  fence,
  findVolume,
  isTransient,
  portalsOf,
  rereadVolume,
  unwrapAccess,
} from "./cluster.ts";
import { deadHosts, hostNameOf, leftoverHosts, type NodeFacts, nodeOf } from "./fencing.ts";
import { ensureLvmFilter } from "./lvm-filter-io.ts";
import {
  type DeviceName,
  diskName,
  guestSnapshotName,
  linkOf,
  shortHash,
  storageName,
} from "./names.ts";
import { isAbandoned, readersField, withReader } from "./snapshot-readers-io.ts";

/**
 * The disks that are active on this node. Proxmox does not pair its calls: it activates active
 * disks, and leaves disks active while other nodes resize, roll back or replace them. So each
 * activation compares what it finds with the cluster, and replaces a stale device.
 *
 * Each new device gets a grant with a new secret, and only once the old device is gone. So writes
 * that were queued before a fence can never land.
 */

/** A guest must be able to stop without the cluster. The watcher ends the grant later. */
const giveBackMsMax = 10_000;
const linkMsMax = 60_000;
const linkPollMs = 100;

const activation = diskRecord.extend({
  storage: storageName,
  disk: diskName,
  /** With a snapshot, the volume is this node's read-only clone of it. */
  snapshot: guestSnapshotName.optional(),
  readers: readersField.optional(),
  /** False while an activation or deactivation is incomplete. A reboot does not reset it. */
  isActive: z.boolean(),
});
type Activation = z.infer<typeof activation>;

export function activationsIn(stateFolder: string): DiskRecords<Activation> {
  return diskRecordsIn(join(stateFolder, "disks"), "Proxmox disk record", activation);
}

interface DevicesDeps {
  readonly host: HostMachine;
  readonly records: DiskRecords<Activation>;
  connect(storage: string, signal: AbortSignal): Promise<Cluster>;
  log(line: string): void;
}

export class Devices {
  readonly #deps: DevicesDeps;
  /** By volume uuid. */
  readonly #turns = new KeyedTurns(1);
  #isHostChecked = false;

  constructor(deps: DevicesDeps) {
    this.#deps = deps;
  }

  watch(): Promise<never> {
    const { run } = this.#deps.host;
    return watchDisks({
      ...this.#deps,
      turns: this.#turns,
      isReady: (record) => this.#isActive(record) && !isAbandoned(record, Date.now()),
      cleanUp: (record) => this.#deactivate(record),
      // When all nodes shut down together, the last guests would wait for the bricks for ever.
      givesUp: async () => (await run("systemctl", ["is-system-running"])).stdout === "stopping\n",
    });
  }

  isActive(uuid: string): boolean {
    const record = this.#deps.records.read(uuid);
    return record !== null && this.#isActive(record);
  }

  /**
   * Makes the link of `name` lead to a working device of the volume, with its present size. `pid`
   * is the process that asks.
   */
  async activate(
    cluster: Cluster,
    name: DeviceName,
    uuid: string,
    nodes: NodeFacts,
    pid?: number,
  ): Promise<void> {
    await this.deactivate(name, uuid);
    await this.#turns.run(uuid, async () => {
      const { records } = this.#deps;
      const volume = await rereadVolume(cluster, uuid);
      const dead = deadHosts(volume, nodes);
      let record = records.read(uuid);
      if (record === null || !this.#isCurrent(record, name, volume)) {
        record = await this.#grantAnew(cluster, name, volume, hostNameOf(nodes.here), dead);
      } else {
        // Even with no dead node, this cancels a late request to end the grant.
        await fence(cluster, volume, dead);
      }
      if (dead.length > 0) this.#deps.log(`${volume.name}: fenced ${dead.join(", ")}`);
      const map = await this.#connect(record);
      await this.#grow(record, map, volume.sizeBytes);
      await makeLink(record, map);
      if (name.snapshot) records.save({ ...withReader(record, pid, Date.now()), isActive: true });
      else if (!record.isActive) records.save({ ...record, isActive: true });
    });
  }

  /** Removes the device of that name, unless its volume is `keptUuid`. Throws if it is open. */
  async deactivate(name: DeviceName, keptUuid?: string): Promise<void> {
    const { records } = this.#deps;
    const isMeant = (record: Activation) =>
      record.id !== keptUuid && linkOf(record) === linkOf(name);
    for (const { id } of records.readAll().filter(isMeant)) {
      await this.#turns.run(id, async () => {
        const record = records.read(id);
        if (record !== null && isMeant(record)) await this.#deactivate(record);
      });
    }
  }

  /** Takes the volume from all nodes, and returns it as it is then. Throws if it may be in use. */
  withdraw(cluster: Cluster, { uuid }: Volume, nodes: NodeFacts): Promise<Volume> {
    return this.#turns.run(uuid, async () => {
      const volume = await rereadVolume(cluster, uuid);
      // This comes first, or two nodes with leftovers would each refer to the other.
      await this.#disconnectAny(volume);
      const fenced = await fence(cluster, volume, leftoverHosts(volume, nodes));
      this.#deps.records.forget(uuid);
      return fenced;
    });
  }

  #isActive({ isActive, grant }: Activation): boolean {
    return isActive && findMap(this.#deps.host, grant.wwn) !== undefined;
  }

  #isCurrent(record: Activation, name: DeviceName, volume: Volume): boolean {
    const isSame = linkOf(record) === linkOf(name) && volume.wwn === `0x${record.grant.wwn}`;
    return isSame && hasGrant(volume, record) && this.#isActive(record);
  }

  async #grantAnew(
    cluster: Cluster,
    name: DeviceName,
    volume: Volume,
    initiator: string,
    dead: readonly string[],
  ) {
    const { host, records } = this.#deps;
    if (!this.#isHostChecked) await requireHostTools(host);
    this.#isHostChecked = true;
    await ensureLvmFilter(host);
    await this.#disconnectAny(volume);
    const { uuid: id } = volume;
    const ended = volume.allowed.some((it) => it.host === initiator) ? [...dead, initiator] : dead;
    const before = ended.length === 0 ? volume : await fence(cluster, volume, ended);
    const all = await portalsOf(cluster, volume);
    const [grant, secret] = [withChosenPortals(this.#deps, all), randomBytes(24).toString("hex")];
    const record = records.save({ ...name, id, initiator, secret, grant, isActive: false });
    const reply = await cluster.api("POST /v1/volumes/{name}/allow", {
      ...{ name: id, to: initiator, secret, note: noteOf(record) },
      ifAccessVersion: before.accessVersion,
    });
    await unwrapAccess(cluster, before, reply);
    return record;
  }

  /** The watcher adds the paths to the bricks that are down, each of which would cost 10 s here. */
  async #connect(record: Activation): Promise<MultipathMap> {
    const { host } = this.#deps;
    const { grant, isActive } = record;
    const map = findMap(host, grant.wwn);
    if (isActive && map !== undefined && hasLiveSession(this.#deps, record)) return map;
    const portals = grant.portals.filter(({ isUp }) => isUp || isActive);
    try {
      return await connectDisk(host, diskOf(record, { ...grant, portals }), "guest");
    } catch (error) {
      if (isActive || !(error instanceof StuckPathError)) throw error;
      // Proxmox gives a removal too little time for such paths, or to wait for another attempt.
      await this.#disconnect(record);
      throw new CommandError(exitCode.failed, error.message);
    }
  }

  async #grow(record: Activation, map: MultipathMap, wantedBytes: number): Promise<void> {
    const { host } = this.#deps;
    if (sizeBytesOf(host, map.blockDevice) >= wantedBytes) return;
    const sizeBytes = await growDiskTo(host, diskOf(record, record.grant), map, wantedBytes);
    if (sizeBytes >= wantedBytes) return;
    const message = `the device of ${record.disk} has ${sizeBytes} bytes, not ${wantedBytes}`;
    throw new CommandError(exitCode.unavailable, message);
  }

  /** Also finds a device whose record was lost. */
  async #disconnectAny(volume: Volume): Promise<void> {
    const { host, records } = this.#deps;
    const record = records.read(volume.uuid);
    if (record !== null) {
      if (!hasGrant(volume, record)) await failQueuedIo(this.#deps, record);
      return this.#disconnect(record);
    }
    const disk = { target: volume.target, wwn: volume.wwn.slice("0x".length) };
    const isForeign = ({ initiator }: Session) => initiator !== "" && nodeOf(initiator) === null;
    if (sessionsOf(host, disk).some(isForeign)) {
      const message = `this node has attached volume ${volume.name} for itself; run \`endisk detach ${volume.name}\``;
      throw new CommandError(exitCode.inUse, message);
    }
    if (isConnected(host, disk)) await disconnectDisk(host, disk);
  }

  async #disconnect(record: Activation): Promise<void> {
    const { host, records } = this.#deps;
    await releaseDisk(host, record.grant).catch((error: Error) => {
      throw Object.assign(error, { message: `${record.disk}: ${error.message}` });
    });
    if (record.isActive) records.save({ ...record, isActive: false });
    const target = await readlink(linkOf(record)).catch(() => null);
    if (target === devicePathOf(record.grant.wwn)) rmSync(linkOf(record));
    await disconnectDisk(host, record.grant);
    if (isConnected(host, record.grant)) {
      throw new CommandError(
        exitCode.unavailable,
        `the old device of ${record.disk} is not gone yet`,
      );
    }
  }

  async #deactivate(record: Activation): Promise<void> {
    await this.#disconnect(record);
    try {
      const cluster = await this.#deps.connect(record.storage, AbortSignal.timeout(giveBackMsMax));
      let volume = await findVolume(cluster, record.id);
      if (volume && hasGrant(volume, record)) {
        volume = await fence(cluster, volume, [record.initiator]);
      }
      if (volume?.readOnly && record.snapshot) await destroyVolume(cluster, volume);
    } catch (error) {
      if (isTransient(error)) return;
      this.#deps.log(
        `${linkOf(record)} is inactive, but keeps its grant: ${(error as Error).message}`,
      );
    }
    this.#deps.records.forget(record.id);
  }
}

/** Tells this grant from the node's earlier and later ones. */
export function noteOf({ secret }: Pick<Activation, "secret">): string {
  return `activation ${shortHash(secret)}`;
}

function hasGrant({ allowed }: Volume, record: Activation): boolean {
  return allowed.some(({ host, note }) => host === record.initiator && note === noteOf(record));
}

/** The link goes through udev's, because a name such as dm-3 soon belongs to another disk. */
async function makeLink(record: Activation, { blockDevice }: MultipathMap): Promise<void> {
  const [link, target] = [linkOf(record), devicePathOf(record.grant.wwn)];
  const endMs = performance.now() + linkMsMax;
  while (!existsSync(target) || realpathSync(target) !== `/dev/${blockDevice}`) {
    if (performance.now() > endMs) {
      throw new CommandError(exitCode.failed, `udev does not make ${target}; see its log`);
    }
    await sleep(linkPollMs);
  }
  const draft = join(dirname(link), `.${record.id}`);
  mkdirSync(dirname(link), { recursive: true });
  rmSync(draft, { force: true });
  symlinkSync(target, draft);
  renameSync(draft, link);
}
