import { once } from "node:events";
import { constants, open } from "node:fs/promises";
import { basename, dirname, join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import {
  multipathConfig,
  multipathConfigPath,
  wwidOf,
} from "../../../control/api/hosts/multipath-config.ts";
import { CommandError, exitCode } from "../../exit-codes.ts";
import { outputOf } from "../run-program-io.ts";
import { blacklistFaults, faultText } from "./host-faults-io.ts";
import {
  type HostMachine,
  multipathHostOf,
  namesAt,
  replaceFile,
  textAt,
} from "./host-machine-io.ts";
import { hasEndSettings } from "./multipath-settings.ts";

/** The device that multipathd makes of a volume's paths. */

export interface MultipathMap {
  /** Such as "dm-0". */
  readonly blockDevice: string;
  /** Its name under /dev/mapper, which depends on the host's settings. */
  readonly name: string;
  /** Its paths, such as "sda". */
  readonly paths: readonly string[];
}

/** udev opens a device for a moment after each change. */
const openChecksMax = 10;
const openCheckMs = 300;
/** multipathd lets a command time out after 4 s while it waits for paths that have just died. */
const commandTriesMax = 10;
const commandPauseMs = 300;
const probeMsMax = 2000;

/** Links in /dev/disk lag behind the kernel and outlive their devices, so this reads /sys. */
export function findMap(host: HostMachine, wwn: string): MultipathMap | undefined {
  const blockDevice = namesAt(host, "/sys/block").find(
    (name) =>
      name.startsWith("dm-") &&
      textAt(host, `/sys/block/${name}/dm/uuid`) === `mpath-${wwidOf(wwn)}`,
  );
  if (blockDevice === undefined) return undefined;
  const paths = namesAt(host, `/sys/block/${blockDevice}/slaves`);
  return { blockDevice, name: mapName(host, blockDevice), paths };
}

function mapName(host: HostMachine, blockDevice: string): string {
  return textAt(host, `/sys/block/${blockDevice}/dm/name`);
}

/** Makes multipathd claim the disk from its first path on. */
export async function registerWwn(host: HostMachine, wwn: string): Promise<void> {
  const daemon = multipathHostOf(host);
  await configureMultipath(daemon, host.multipathFolder);
  await outputOf(daemon.run, "multipath", ["-a", wwidOf(wwn)]).catch(async (error: unknown) => {
    // multipath refuses a blacklisted WWID without a word.
    const [fault] = await blacklistFaults(host);
    throw fault ? new CommandError(exitCode.conflict, faultText(fault)) : error;
  });
}

/** Without END's settings, I/O would fail while no path works. An edited file stays. */
async function configureMultipath(host: HostMachine, folder = dirname(multipathConfigPath)) {
  const path = join(folder, basename(multipathConfigPath));
  let why = `it does not find them in ${path}`;
  try {
    if (textAt(host, path) === "") replaceFile(host, path, multipathConfig);
  } catch (error) {
    // A host with a read-only /etc may have the settings in a file of its own.
    why = `${path} cannot be written (${(error as NodeJS.ErrnoException).code})`;
  }
  if (hasEndSettings((await host.run("multipathd", ["show", "config"])).stdout)) return;
  if (!hasEndSettings(await outputOf(host.run, "multipath", ["-t"]))) {
    const advice = "add END's `device` section to multipath.conf";
    throw new CommandError(exitCode.conflict, `multipath lacks END's settings: ${why}; ${advice}`);
  }
  await outputOf(host.run, "multipathd", ["reconfigure"]);
}

export async function unregisterWwn(host: HostMachine, wwn: string): Promise<void> {
  // It fails if the WWN is not registered.
  await multipathHostOf(host).run("multipath", ["-w", wwidOf(wwn)]);
}

/** Switching it off fails the I/O that waits for a path, so that it can never land later. */
export async function setQueueing(host: HostMachine, map: MultipathMap, isOn: boolean) {
  await tellMultipathd(host, [isOn ? "restorequeueing" : "disablequeueing", "map", map.name]);
}

/** Gives the map the size of its paths, which must all have the same. */
export async function resizeMap(host: HostMachine, map: MultipathMap): Promise<void> {
  await tellMultipathd(host, ["resize", "map", map.name]);
}

async function tellMultipathd(host: HostMachine, args: readonly string[]): Promise<void> {
  for (let tries = 1; tries < commandTriesMax; tries++) {
    if ((await host.run("multipathd", args)).stdout.trim() === "ok") return;
    await sleep(commandPauseMs);
  }
  await outputOf(host.run, "multipathd", args);
}

/**
 * Removes the map, with those of its partitions. Every failure is retried, because multipathd
 * answers only "fail", even if udev has the map open briefly.
 */
export async function removeMap(host: HostMachine, map: MultipathMap): Promise<void> {
  for (let tries = 1; ; tries++, await sleep(openCheckMs)) {
    const { exit, stdout, stderr } = await host.run("multipath", ["-f", map.name]);
    if (exit === 0) return;
    if (tries < openChecksMax) continue;
    const why = (stdout + stderr).trim();
    const message = `multipath cannot remove /dev/mapper/${map.name}: ${why}`;
    throw new CommandError(exitCode.inUse, message);
  }
}

/** Says what uses the map or one of its partitions, or returns null if nothing does. */
export async function userOfMap(host: HostMachine, map: MultipathMap): Promise<string | null> {
  const partitions = namesAt(host, `/sys/block/${map.blockDevice}/holders`).filter((name) =>
    /^part\d+-/.test(textAt(host, `/sys/block/${name}/dm/uuid`)),
  );
  for (const device of [map.blockDevice, ...partitions]) {
    const user = mountOrHolderOf(host, device, partitions);
    if (user !== null) return user;
    const name = mapName(host, device);
    if (await staysOpen(host, name, device === map.blockDevice ? partitions.length : 0)) {
      return `a program, a container or swap has it open; see \`fuser -v /dev/mapper/${name}\``;
    }
  }
  return null;
}

/** Like `userOfMap`, for a disk without a map: somebody may have mounted a single path. */
export async function userOfPaths(host: HostMachine, paths: readonly string[]) {
  for (const path of paths) {
    const partitions = namesAt(host, `/sys/block/${path}`).filter((name) => name.startsWith(path));
    const devices = [path, ...partitions.map((name) => `${path}/${name}`)];
    if (devices.some((device) => mountOrHolderOf(host, device)) || (await isClaimed(host, path))) {
      return `/dev/${path} is mounted or held; see \`lsblk /dev/${path}\``;
    }
  }
  return null;
}

/** `device` is a folder below /sys/block. */
function mountOrHolderOf(host: HostMachine, device: string, ownHolders: readonly string[] = []) {
  const number = textAt(host, `/sys/block/${device}/dev`);
  const mounts = textAt(host, "/proc/1/mountinfo").split("\n");
  const mount = mounts.map((line) => line.split(" ")).find((fields) => fields[2] === number);
  if (mount !== undefined) return `it is mounted at ${mount[4]}; unmount it first`;
  const holders = namesAt(host, `/sys/block/${device}/holders`);
  const holder = holders.find((name) => !ownHolders.includes(name));
  if (holder === undefined) return null;
  return `${mapName(host, holder) || holder} lies on it; deactivate that first`;
}

let lastProbe: Promise<unknown> = Promise.resolve();

/**
 * Also finds swap, and mounts in containers: open(2) then refuses O_EXCL at once. But it blocks for
 * as long as the kernel waits for the disk's partition table. So probes take turns on one thread,
 * and a late one counts as no claim. The logout then ends it.
 */
async function isClaimed({ root }: HostMachine, path: string): Promise<boolean> {
  const late = AbortSignal.timeout(probeMsMax);
  const flags = constants.O_EXCL | constants.O_NONBLOCK;
  const probe = lastProbe
    .then(() => (late.aborted ? undefined : open(join(root, "dev", path), flags)))
    .then((file) => file?.close())
    .then(
      () => false,
      ({ code }: NodeJS.ErrnoException) => code === "EBUSY",
    );
  lastProbe = probe;
  return Promise.race([probe, once(late, "abort").then(() => false)]);
}

async function staysOpen(host: HostMachine, name: string, expected: number): Promise<boolean> {
  const args = ["info", "--columns", "--noheadings", "-o", "open", name];
  for (let check = 0; check < openChecksMax; check++) {
    if (Number(await outputOf(host.run, "dmsetup", args)) <= expected) return false;
    await sleep(openCheckMs);
  }
  return true;
}
