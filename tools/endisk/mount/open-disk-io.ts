import fs from "node:fs";
import { join } from "node:path";
import { printable } from "../../../brick/printable.ts";
import { outputOf, runProgram } from "../../linux/run-program-io.ts";
import { type Disk, type Extent, joinedDisk } from "./cached-disk.ts";
import {
  type Area,
  logicalVolumesIn,
  lvsColumns,
  mountArguments,
  partitionsIn,
  partxColumns,
  pvsColumns,
  type Tags,
  tagsIn,
} from "./contents.ts";
import { showAsFiles } from "./disk-files-io.ts";
import { loopFolder, withLoopDevice } from "./mount-folder-io.ts";

/**
 * Shows a disk, its partitions and its logical volumes, each as an image and as a folder. LVM only
 * tells where the volumes lie. None is activated, since this machine may have the same group.
 */

export interface Part {
  readonly name: string;
  readonly sizeBytes?: number;
  /** What `blkid` calls its content. */
  readonly type?: string;
  /** Its bytes as a read-only file. */
  readonly image?: string;
  /** Where its files are. */
  readonly folder?: string;
  /** Why it has no folder. */
  readonly fault?: string;
}

export interface OpenDeps {
  readonly folder: string;
  /** Ends the work, and leaves what is open. */
  readonly signal: AbortSignal;
  readonly daemons: Parameters<typeof showAsFiles>[2];
}

/** Each part has a process of its own. */
const partsMax = 64;
/** A long journal may have to come from a slow store. */
const timeoutMs = 3_600_000;
const physicalVolume = "LVM2_member";
const diskName = "disk";

interface Opening extends OpenDeps {
  readonly disk: Disk;
  readonly parts: Part[];
  /** The offset of each physical volume, by its file. */
  readonly starts: Map<string, number>;
}

/** With `isRaw`, nothing on this machine parses the disk. */
export async function openDisk(deps: OpenDeps, disk: Disk, isRaw: boolean): Promise<Part[]> {
  const opening: Opening = { ...deps, disk, parts: [], starts: new Map() };
  const { parts, starts } = opening;
  const whole = [{ offsetBytes: 0, lengthBytes: disk.sizeBytes }];
  if (isRaw) return [await showImage(opening, diskName, whole)];
  await openArea(opening, diskName, whole);
  if (starts.size > 0) await openAreas(opening, await findLogicalVolumes(deps, [...starts]));
  return parts;
}

async function openAreas(opening: Opening, areas: readonly Area[]): Promise<void> {
  const { parts, signal } = opening;
  for (const area of areas) {
    signal.throwIfAborted();
    const { name } = area;
    const isTaken = [name, `${name}.img`].some((it) => fs.existsSync(join(opening.folder, it)));
    if ("fault" in area) parts.push(area);
    else if (isTaken) parts.push({ name, fault: "another part has that name" });
    else if (parts.length > partsMax) parts.push({ name, fault: `${partsMax} are open already` });
    else await openArea(opening, name, area.extents);
  }
}

async function openArea(opening: Opening, name: string, extents: Extent[]): Promise<void> {
  const { parts, disk } = opening;
  const { image, ...shown } = await showImage(opening, name, extents);
  const tags = tagsIn((await run(opening, "blkid", ["-p", "-o", "export", image])).stdout);
  const part = { ...shown, type: printable(tags.TYPE ?? tags.PTTYPE ?? "") };
  const isWhole = name === diskName;
  if (part.type === physicalVolume && /^(?:disk|part\d+)$/.test(name)) {
    opening.starts.set(overlayOf(opening, name), extents[0]!.offsetBytes);
    parts.push({ ...part, image });
  } else if (isWhole && tags.PTTYPE && !tags.TYPE) {
    const args = ["--raw", "--noheadings", "-o", partxColumns, "-", image];
    const areas = partitionsIn((await run(opening, "partx", args)).stdout, disk.sizeBytes);
    const fault = "its partition table is empty or damaged";
    parts.push({ ...part, image, ...(areas.length === 0 && { fault }) });
    await openAreas(opening, areas);
  } else {
    const folder = isWhole ? opening.folder : join(opening.folder, name);
    const fault = await mountFileSystem(opening, tags, overlayOf(opening, name), folder);
    // A file system that fills the disk hides the image.
    parts.push(fault ? { ...part, image, fault } : { ...part, folder, ...(!isWhole && { image }) });
  }
}

async function showImage(opening: Opening, name: string, extents: readonly Extent[]) {
  const shown = joinedDisk(opening.disk, extents);
  const image = join(opening.folder, `${name}.img`);
  await showAsFiles(shown, { image, overlay: overlayOf(opening, name) }, opening.daemons);
  return { name, sizeBytes: shown.sizeBytes, image };
}

function overlayOf({ folder }: OpenDeps, name: string): string {
  return join(folder, loopFolder, name);
}

function run({ signal }: OpenDeps, program: string, args: readonly string[]) {
  return runProgram("setpriv", ["--pdeathsig", "KILL", program, ...args], { signal, timeoutMs });
}

/** Returns why it has failed, or null. */
async function mountFileSystem(deps: OpenDeps, tags: Tags, file: string, folder: string) {
  const tries = mountArguments(tags);
  if (typeof tries === "string") return tries;
  fs.mkdirSync(folder, { recursive: true });
  // The device is writable, or the kernel would not replay the journal.
  const fault = await withLoopDevice(file, async (device) => {
    let why = "";
    for (const args of tries) {
      const { exit, stderr } = await run(deps, "mount", [...args, device, folder]);
      if (exit === 0) return null;
      why = printable(stderr.split("\n")[0]!.replace(`mount: ${folder}: `, "").replace(/\.$/, ""));
    }
    return /unknown filesystem/.test(why)
      ? `this machine has no driver for ${tags.TYPE}`
      : `the kernel refuses it, and \`dmesg\` says why (${why})`;
  });
  if (fault !== null && folder !== deps.folder) fs.rmdirSync(folder);
  return fault;
}

/** LVM reads only block devices, and needs all those of a group at once. */
async function findLogicalVolumes(
  deps: OpenDeps,
  [first, ...others]: readonly [file: string, offsetBytes: number][],
  devices: ReadonlyMap<string, number> = new Map(),
): Promise<Area[]> {
  if (first !== undefined) {
    return withLoopDevice(first[0], (device) =>
      findLogicalVolumes(deps, others, new Map([...devices, [device, first[1]]])),
    );
  }
  const report = async (command: string, columns: string, ...more: string[]) => {
    // This machine's own settings of LVM may hide devices and groups.
    const args = [
      "LVM_SYSTEM_DIR=",
      "lvm",
      command,
      ...more,
      "--devices",
      [...devices.keys()].join(),
    ];
    const format = ["--reportformat", "json", "--units", "b", "--nosuffix", "-o", columns];
    const passive = ["--readonly", "--foreign", "--shared", "--driverloaded", "n"];
    const runLvm = () => run(deps, "env", [...args, ...format, ...passive]);
    const text = await outputOf(runLvm, "lvm", [command]);
    return Object.values<Record<string, string>[]>(JSON.parse(text).report[0])[0]!;
  };
  try {
    const volumes = await report("lvs", lvsColumns);
    const segments = await report("pvs", pvsColumns, "--segments");
    return logicalVolumesIn(volumes, segments, (device) => devices.get(device));
  } catch (error) {
    const why = printable((error as Error).message);
    return [{ name: "LVM", fault: /No such file/.test(why) ? "run: apt install lvm2" : why }];
  }
}
