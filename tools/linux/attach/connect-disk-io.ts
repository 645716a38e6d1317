import { setTimeout as sleep } from "node:timers/promises";
import { backoffMs } from "../../../brick/platform/pause.ts";
import { CommandError, exitCode } from "../../exit-codes.ts";
import { type DiskOwner, removeGuestRule, setDiskOwner } from "./guest-disk-io.ts";
import { blacklistFault, blacklistLineOf, faultText } from "./host-faults-io.ts";
import { type HostMachine, sizeBytesOf, textAt } from "./host-machine-io.ts";
import {
  type Disk,
  type DiskName,
  dropPortals,
  logIn,
  pathsOf,
  rescan,
  type Session,
  sessionsOf,
  writeRecords,
} from "./iscsi-sessions-io.ts";
import {
  findMap,
  type MultipathMap,
  registerWwn,
  removeMap,
  resizeMap,
  setQueueing,
  unregisterWwn,
  userOfMap,
  userOfPaths,
} from "./multipath-map-io.ts";
import { failStuckReads, revivePaths } from "./stuck-paths-io.ts";

/**
 * Turns a volume into a multipath device of a Linux host, and back. It knows neither the cluster's
 * API nor systemd, and keeps no state of its own: each function can be repeated after a crash at
 * any step. All of them throw a `CommandError` that says what to do.
 */

/** A new host's secret may take a moment to reach the portals. */
const loginMsMax = 40_000;
/** A dead portal holds up the others for this long. */
const loginWaitMs = 5000;
/** udev may lag this far on a busy host. */
const mapMsMax = 120_000;
const otherPathsMsMax = 10_000;
const pollMs = 500;
/** While there is no map, multipath is asked for the reason at each such poll. */
const askEveryPolls = 10;
/** A portal may learn of a new size a little later than the caller. */
const growTriesMax = 3;
const growPauseMs = 1000;

/**
 * Logs in to the disk's portals and returns its map. One portal that answers is enough; a repeated
 * call adds the others. Portals that the disk no longer has are dropped.
 */
export async function connectDisk(
  host: HostMachine,
  disk: Disk,
  owner: DiskOwner,
): Promise<MultipathMap> {
  await setDiskOwner(host, disk.wwn, owner);
  await registerWwn(host, disk.wwn);
  await writeRecords(host, disk);
  if (findMap(host, disk.wwn) === undefined) await revivePaths(host, disk);
  await awaitSessions(host, disk);
  const map = await awaitMap(host, disk);
  await dropPortals(host, disk, disk.portals);
  // A detach that was refused may have switched it off.
  await setQueueing(host, map, true);
  return map;
}

/** The sessions that are logged in at the disk's portals. */
export function liveSessions(host: HostMachine, disk: Disk): Session[] {
  return sessionsOf(host, disk).filter(({ portal, isLoggedIn }) => {
    return isLoggedIn && disk.portals.some(({ address }) => address === portal);
  });
}

async function awaitSessions(host: HostMachine, disk: Disk): Promise<void> {
  let why: string | null = null;
  let attempt = 1;
  const count = await awaitPaths(loginMsMax, async () => {
    why = await logIn(host, disk, backoffMs(attempt, loginWaitMs, loginMsMax));
    // On an overloaded host, iscsiadm may need longer to pass the login to iscsid.
    if (liveSessions(host, disk).length === 0) attempt += 1;
    return [liveSessions(host, disk).length, disk.portals.length];
  });
  if (count > 0) return;
  const portals = disk.portals.map(({ address }) => address).join(", ");
  const message = `cannot log in at any portal (${portals}): ${why ?? "no answer"}`;
  throw new CommandError(exitCode.unavailable, `${message}; check the firewalls, and iscsid's log`);
}

async function awaitMap(host: HostMachine, disk: Disk): Promise<MultipathMap> {
  let polls = 0;
  const count = await awaitPaths(mapMsMax, async () => {
    const devices = liveSessions(host, disk).map(({ blockDevice }) => blockDevice ?? "");
    await requireWwn(host, disk, devices);
    const paths = findMap(host, disk.wwn)?.paths ?? [];
    if (paths.length === 0 && ++polls % askEveryPolls === 0) await requireVisible(host, devices);
    return [devices.filter((device) => paths.includes(device)).length, devices.length];
  });
  const map = findMap(host, disk.wwn);
  if (count > 0 && map !== undefined) return map;
  const message = "the host is logged in, but multipathd makes no device";
  throw new CommandError(exitCode.failed, `${message}; see its log, and \`multipath -d -v3\``);
}

/** Throws if multipath's blacklist hides all of the paths, or if they cannot be read. */
async function requireVisible(host: HostMachine, devices: readonly string[]): Promise<void> {
  // multipath also calls a path blacklisted that udev has not examined yet.
  if ((await host.run("udevadm", ["settle", "--timeout=5"])).exit !== 0) return;
  let line: string | undefined;
  for (const name of devices) {
    line = name && (await blacklistLineOf(host, name));
    if (!line) return;
  }
  if (line) throw new CommandError(exitCode.conflict, faultText(blacklistFault(line)));
}

/** Waits long for the first path to be ready, and briefly for the others. Returns their number. */
async function awaitPaths(
  firstMsMax: number,
  look: () => Promise<[ready: number, wanted: number]>,
): Promise<number> {
  for (let endMs = performance.now() + firstMsMax; ; await sleep(pollMs)) {
    const [ready, wanted] = await look();
    if (ready > 0) endMs = Math.min(endMs, performance.now() + otherPathsMsMax);
    if ((ready > 0 && ready >= wanted) || performance.now() > endMs) return ready;
  }
}

/** A target is named after its volume, and a name can pass to another volume. */
async function requireWwn(host: HostMachine, disk: Disk, devices: readonly string[]) {
  for (const device of devices) {
    const found = textAt(host, `/sys/block/${device}/device/wwid`);
    if (found === "" || found === `naa.${disk.wwn}`) continue;
    await dropPortals(host, disk, []);
    const message = `target ${disk.target} is the disk ${found}, not naa.${disk.wwn}`;
    throw new CommandError(exitCode.conflict, `${message}; it is not attached`);
  }
}

/**
 * Gives the map the size that the volume has now. A path that is down cannot learn that size, and
 * multipathd resizes no map whose paths differ. So it is dropped, until `connectDisk` adds it.
 */
export async function growDisk(host: HostMachine, disk: Disk, map: MultipathMap): Promise<void> {
  const live = liveSessions(host, disk);
  await Promise.all(live.map((session) => rescan(host, session)));
  const sizes = live.map(({ blockDevice = "" }) => sizeBytesOf(host, blockDevice));
  const sizeBytes = Math.max(0, ...sizes);
  if (sizeBytes <= sizeBytesOf(host, map.blockDevice)) return;
  const grown = live.filter((_, at) => sizes[at] === sizeBytes).map(({ portal }) => portal);
  const kept = disk.portals.filter(({ address }) => grown.includes(address));
  await dropPortals(host, disk, kept);
  await resizeMap(host, map);
}

/** Repeats `growDisk` a few times, until the map has `wantedBytes`. Returns its size in bytes. */
export async function growDiskTo(
  host: HostMachine,
  disk: Disk,
  map: MultipathMap,
  wantedBytes: number,
) {
  for (let tries = 1; ; tries++, await sleep(growPauseMs)) {
    await growDisk(host, disk, map);
    const sizeBytes = sizeBytesOf(host, map.blockDevice);
    if (sizeBytes >= wantedBytes || tries === growTriesMax) return sizeBytes;
  }
}

/** Whether the host has a map or a session of the disk, working or not. */
export function isConnected(host: HostMachine, disk: DiskName): boolean {
  return findMap(host, disk.wwn) !== undefined || sessionsOf(host, disk).length > 0;
}

/**
 * Removes the disk's map, or throws with `exitCode.inUse` and changes nothing.
 *
 * `discardsQueued` first fails the I/O that waits for a path, even if the disk is in use. It is for
 * a host whose access is gone: its programs and `umount` would wait for ever. A caller that offers
 * no such choice leaves it out.
 */
export async function releaseDisk(host: HostMachine, disk: DiskName, discardsQueued?: boolean) {
  const map = findMap(host, disk.wwn);
  const sessions = sessionsOf(host, disk);
  if (map !== undefined && discardsQueued) await setQueueing(host, map, false);
  const paths = pathsOf(sessions);
  const user = await (map === undefined ? userOfPaths(host, paths) : userOfMap(host, map));
  if (user !== null) {
    const isQueueing = discardsQueued === false && !sessions.some(({ isLoggedIn }) => isLoggedIn);
    const advice = ". No path works, so its I/O waits; --discard-queued makes that I/O fail";
    throw new CommandError(
      exitCode.inUse,
      `the disk is in use: ${user}${isQueueing ? advice : ""}`,
    );
  }
  if (map !== undefined) await removeMap(host, map);
}

/** Releases the disk, logs out, and deletes its records. It is refused while the disk is in use. */
export async function disconnectDisk(host: HostMachine, disk: DiskName): Promise<void> {
  await releaseDisk(host, disk);
  await unregisterWwn(host, disk.wwn);
  await failStuckReads(host, disk);
  await dropPortals(host, disk, []);
  // multipathd may have made the map again before its paths were gone.
  await releaseDisk(host, disk);
  removeGuestRule(host, disk.wwn);
}
