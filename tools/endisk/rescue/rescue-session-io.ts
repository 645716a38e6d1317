import { existsSync, mkdtempSync, realpathSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, sep } from "node:path";
import type { SnapshotRecord, VolumeRecord } from "../../../brick/cluster/cluster-state.ts";
import type { VolumeCipher } from "../../../brick/crypt/volume-cipher.ts";
import { segmentPath } from "../../../brick/log/segment-files.ts";
import { StoppedStore } from "../../../brick/rescue/stopped-store.ts";
import type { StoppedVolume } from "../../../brick/rescue/stopped-volume.ts";
import { bricksText } from "../../../control/state/counted-text.ts";
import { pastOf } from "../../../control/state/snapshots/clone-commands.ts";
import { pointInTimeAt } from "../../../control/state/snapshots/points-in-time.ts";
import { CommandError, exitCode } from "../../exit-codes.ts";
import { timeText } from "../command-line/health-text.ts";
import { UsageError } from "../command-line/options.ts";
import { sayNote } from "../command-line/output-io.ts";
import { openFolders, type RescueFolder } from "./folders-io.ts";
import type { FolderSummary, TimeRange } from "./rescue-text.ts";
import { type KnownState, StoppedBricks } from "./stopped-bricks.ts";
import { findCipher } from "./volume-key.ts";

/** A snapshot's name or id, or a time of RFC 3339. Neither means the volume's latest state. */
export interface PastChoice {
  readonly snapshot?: string | undefined;
  readonly at?: string | undefined;
}

/** The keys that the operator supplies. */
export interface GivenKeys {
  readonly masterKeys: readonly Buffer[];
  readonly recoveryKeys: readonly Buffer[];
}

/** The opened brick folders of one run of `endisk rescue`. */
export class RescueSession {
  readonly folders: readonly FolderSummary[];
  readonly bricks: StoppedBricks;
  readonly #opened: readonly RescueFolder[];
  readonly #keys: GivenKeys;

  static async open(given: readonly string[], keys: GivenKeys): Promise<RescueSession> {
    requireOutside(tmpdir(), given, "TMPDIR");
    const workFolder = mkdtempSync(join(tmpdir(), "endisk-rescue-"));
    process.on("exit", () => rmSync(workFolder, { recursive: true, force: true }));
    const opened = openFolders(given, workFolder, keys.recoveryKeys);
    const bricks = await StoppedBricks.open({ log: () => {} }, opened);
    const folders: FolderSummary[] = [];
    for (const [at, store] of bricks.opened.entries()) {
      folders.push(await summary(opened[at]!, store, bricks.known[at]!));
    }
    refuseMixture(bricks, folders);
    return new RescueSession(folders, bricks, opened, keys);
  }

  private constructor(
    folders: readonly FolderSummary[],
    bricks: StoppedBricks,
    opened: readonly RescueFolder[],
    keys: GivenKeys,
  ) {
    this.folders = folders;
    this.bricks = bricks;
    this.#opened = opened;
    this.#keys = keys;
  }

  /** The time of the latest write by any of the bricks. */
  get written(): TimeRange {
    const times = this.folders.map(({ written }) => written);
    const fromMs = Math.max(0, ...times.map((time) => time.fromMs));
    return { fromMs, toMs: Math.max(0, ...times.map((time) => time.toMs)) };
  }

  /** The volume of this name or uuid. */
  find(wanted: string): VolumeRecord {
    const { volumes } = this.bricks;
    const byUuid = volumes.find(({ uuid }) => uuid === wanted.toLowerCase());
    const named = volumes.filter(({ name }) => name === wanted);
    const found = byUuid ?? (named.length === 1 ? named[0] : undefined);
    if (found !== undefined) return found;
    if (named.length > 1) {
      const uuids = named
        .map(({ uuid }) => (this.bricks.isDeleted(uuid) ? `${uuid} is deleted` : uuid))
        .join(", ");
      const why = `there are ${named.length} volumes named ${wanted}`;
      throw new CommandError(exitCode.conflict, `${why}: give the uuid of one (${uuids})`);
    }
    const known = volumes.map(({ name }) => name).join(", ") || "none";
    const { stateFault } = this.bricks;
    const doubt = stateFault === null ? "" : `. The cluster state is incomplete: ${stateFault}`;
    throw new CommandError(exitCode.notFound, `no volume ${wanted}; there are: ${known}${doubt}`);
  }

  /** The snapshots of a volume, the newest first. */
  snapshotsOf({ uuid }: VolumeRecord): readonly SnapshotRecord[] {
    const all = this.bricks.state.snapshots;
    const own = all.filter(({ volumes }) => Object.hasOwn(volumes, uuid));
    return own.sort((a, b) => b.takenMs - a.takenMs);
  }

  async openVolume(record: VolumeRecord, { snapshot, at }: PastChoice): Promise<StoppedVolume> {
    const cipher = await this.#findCipher(record);
    if (at !== undefined) return this.bricks.volume(record, this.#pastAt(record, at), cipher);
    // The record of a destroyed volume is on an empty branch, which would read as intact zeros.
    const isDestroyed = this.bricks.state.destroyed?.[record.uuid] !== undefined;
    if (snapshot === undefined && !isDestroyed) return this.bricks.volume(record, null, cipher);
    const known = this.snapshotsOf(record);
    const found = known.find(({ name, id }) => name === snapshot || id === snapshot);
    if (found === undefined) {
      const names = known.map(({ name }) => name).join(", ") || "none";
      const what =
        snapshot === undefined
          ? `volume ${record.name} was destroyed, so choose one of its snapshots with --snapshot`
          : `volume ${record.name} has no snapshot ${snapshot}`;
      throw new CommandError(exitCode.notFound, `${what}; there are: ${names}`);
    }
    return this.bricks.volume(record, found.volumes[record.uuid]!, cipher);
  }

  #pastAt(record: VolumeRecord, at: string) {
    const { state } = this.bricks;
    const point = pointInTimeAt(state, record.uuid, Date.parse(at));
    if (point === null) {
      const message = `volume ${record.name} has no snapshot or recovery point from ${at} or before`;
      throw new CommandError(exitCode.notFound, message);
    }
    sayNote(`this is volume ${record.name} as it was at ${timeText(point.takenMs)}`);
    return pastOf(state, record, point)!;
  }

  async #findCipher(record: VolumeRecord): Promise<VolumeCipher | null> {
    const own = this.#opened.flatMap(({ masterKey }) => (masterKey === null ? [] : [masterKey]));
    const stores = this.#opened.map(({ files }) => files);
    const keys = [...this.#keys.masterKeys, ...own];
    const found = await findCipher(record, this.bricks.state.clusterId, stores, keys);
    if (found.ok) return found.cipher;
    const what = `volume ${record.name} is encrypted`;
    if (found.fault === "no_key_file") {
      const how = "no folder has its key: add the folder of another brick";
      throw new CommandError(exitCode.refused, `${what}, and ${how}`);
    }
    throw new CommandError(exitCode.refused, `${what}: ${missingKeyText(this.#keys)}`);
  }

  async close(): Promise<void> {
    await this.bricks.close();
    for (const { files } of this.#opened) await files.close();
  }
}

function missingKeyText({ masterKeys, recoveryKeys }: GivenKeys): string {
  if (masterKeys.length > 0)
    return "the key in --master-key-file is not that of one of these bricks";
  const own = "a brick that ran with --master-key-file needs that option here too";
  return recoveryKeys.length > 0
    ? `the recovery key opens none of these folders: it has a typo, is of another cluster, or is from before or after a rotation; ${own}`
    : `give the cluster's recovery key as --recovery-key-file; ${own}`;
}

/** Refuses a folder that lies inside one that is being rescued. */
export function requireOutside(folder: string, given: readonly string[], what: string): void {
  const inside = given.find((data) => {
    return (
      existsSync(data) && `${realpathSync(folder)}${sep}`.startsWith(`${realpathSync(data)}${sep}`)
    );
  });
  if (inside === undefined) return;
  throw new UsageError(`${what} is in ${inside}, where nothing may change: choose another folder`);
}

async function summary(
  { path: folder, files, identity }: RescueFolder,
  store: StoppedBricks["opened"][number],
  { isWhole: isStateWhole, lastCommandMs: fromMs }: KnownState,
): Promise<FolderSummary> {
  if (!(store instanceof StoppedStore)) {
    const written = { fromMs, toMs: fromMs };
    const brick = identity?.brick ?? 0;
    return { brick, folder, written, faults: [], isStateWhole, refusal: store.message };
  }
  const { superblock, faults, lastSegment } = store;
  const fileMs = lastSegment === 0 ? 0 : await files.writtenMs(segmentPath(lastSegment));
  const written = { fromMs, toMs: Math.max(fromMs, fileMs) };
  return { brick: superblock.brick, folder, written, faults, isStateWhole, refusal: "" };
}

/** Refuses folders of different clusters, and two folders of the same brick. */
function refuseMixture({ stores, state }: StoppedBricks, folders: readonly FolderSummary[]): void {
  const strange = stores.find(({ superblock }) => superblock.clusterId !== state.clusterId);
  if (strange !== undefined) {
    const { brick, clusterId } = strange.superblock;
    const what = `the folders are of different clusters: ${bricksText([brick])} is of ${clusterId}`;
    throw new CommandError(exitCode.usage, `${what}, others of ${state.clusterId}`);
  }
  for (const { brick, folder } of folders) {
    const same = folders.find((other) => other.brick === brick && other.folder !== folder);
    if (brick === 0 || same === undefined) continue;
    const what = `${folder} and ${same.folder} are both of brick ${brick}`;
    throw new CommandError(exitCode.usage, `${what}: give only the newer one`);
  }
}
