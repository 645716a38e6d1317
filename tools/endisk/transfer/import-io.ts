import { crc32 } from "node:zlib";
import { layoutFaults } from "../../../brick/logical-unit/disk-layout.ts";
import { exactSizeText, sizeText } from "../../../brick/metrics/size-text.ts";
import { grainBytes, volumeBytesStep } from "../../../brick/sizes.ts";
import type { InputOf } from "../../../control/api/client/api-call.ts";
import type { Volume } from "../../../control/api/resources/cluster-resources.ts";
import { CommandError, exitCode } from "../../exit-codes.ts";
import { UsageError } from "../command-line/options.ts";
import { copyChecked, readPieces } from "./checked-copy-io.ts";
import type { TransferNames } from "./leftovers.ts";
import { openOva } from "./ova-io.ts";
import { nameOf, requireQemuImg } from "./qemu-img-io.ts";
import { openSource, type Source, type SourceRequest } from "./source-io.ts";
import { asHost, type TransferDeps, unlessAbsent, withTransfer } from "./transfer-io.ts";

export interface ImportRequest extends Omit<SourceRequest, "isSecret"> {
  /** Null takes the image's size, rounded up to whole MiB. */
  readonly sizeBytes: number | null;
  /** Copies also what seems too large for the cluster. */
  readonly force?: boolean | undefined;
  readonly volume: Omit<InputOf<"POST /v1/volumes">, "sizeBytes" | "uuid" | "loopback">;
}

/** About so many grains are remembered to find duplicates. */
const sampledGrainsMax = 2 ** 20;

/**
 * Copies an image into a new volume, and compares the two. The volume gets its name last, so a
 * volume of that name is always complete.
 */
export async function importImage(deps: TransferDeps, request: ImportRequest): Promise<Volume> {
  const { name, encrypt } = request.volume;
  await requireQemuImg();
  await requireFreeName(deps, name);
  await using held = new AsyncDisposableStack();
  const image = await openSource(deps, { ...request, isSecret: encrypt }, held);
  return (await importAll(deps, request, new Map([[name, image]])))[0]!;
}

/** Like `importImage`, for each disk of an OVA. Several get the names NAME-1, NAME-2 and so on. */
export async function importOva(deps: TransferDeps, request: ImportRequest): Promise<Volume[]> {
  const { name, encrypt } = request.volume;
  await requireQemuImg();
  await using held = new AsyncDisposableStack();
  const images = await openOva(deps, { ...request, isSecret: encrypt }, held);
  if (images.length > 1 && request.sizeBytes !== null) {
    const advice = "leave it out, and grow a volume later with `endisk volume resize`";
    throw new UsageError(`--size is for one disk, and the OVA has ${images.length}: ${advice}`);
  }
  const names = images.map((_, at) => (images.length === 1 ? name : `${name}-${at + 1}`));
  for (const wanted of names) await requireFreeName(deps, wanted);
  return await importAll(deps, request, new Map(names.map((to, at) => [to, images[at]!])));
}

async function requireFreeName({ ask }: TransferDeps, name: string): Promise<void> {
  if ((await unlessAbsent(ask("GET /v1/volumes/{name}", { name }))) === null) return;
  const message = `there is a volume ${name} already, and an import makes a new one: choose another name`;
  throw new CommandError(exitCode.conflict, message);
}

/** No volume gets its name before all are complete. */
function importAll(deps: TransferDeps, request: ImportRequest, images: Map<string, Source>) {
  const disks = [...images].map(([to, image]) => ({
    to,
    image,
    sizeBytes: sizeFor(deps, request, image),
  }));
  return withTransfer(deps, "import", [...images.keys()], async (names) => {
    for (const [at, disk] of disks.entries()) await fill(deps, request, disk, names[at]!);
    const made: Volume[] = [];
    for (const [at, { to }] of disks.entries()) {
      // The portal may not have noticed yet that qemu-img has closed its session.
      const rename = { name: names[at]!.volume, to, force: true };
      made.push(await deps.ask("POST /v1/volumes/{name}/rename", rename));
    }
    return made;
  });
}

function sizeFor(deps: TransferDeps, request: ImportRequest, image: Source): number {
  const sizeBytesMin = Math.ceil(image.sizeBytes / volumeBytesStep) * volumeBytesStep;
  const sizeBytes = request.sizeBytes ?? sizeBytesMin;
  if (sizeBytes < sizeBytesMin) {
    const [given, least] = [sizeBytes, sizeBytesMin].map(exactSizeText);
    throw new UsageError(`--size ${given} is less than the ${least} of the image`);
  }
  if (request.sizeBytes === null && sizeBytes > image.sizeBytes) {
    const [old, rounded] = [image.sizeBytes, sizeBytes].map(exactSizeText);
    deps.note(
      `the disk of ${old} is rounded up to ${rounded}, so a guest may miss what it keeps at the very end, such as RAID metadata`,
    );
  }
  for (const fault of layoutFaults(image.layout, sizeBytes)) deps.note(fault);
  return sizeBytes;
}

/** Makes a volume under its temporary name, as it is to be in the end. */
async function fill(
  deps: TransferDeps,
  request: ImportRequest,
  { image, sizeBytes }: { image: Source; sizeBytes: number },
  names: TransferNames,
): Promise<void> {
  const { ask } = deps;
  const { project, limits } = request.volume;
  const own = { name: names.volume };
  const fields = {
    ...request.volume,
    ...own,
    sizeBytes,
    uuid: names.id,
    loopback: false,
    limits: undefined,
  } as const;
  const volume = await ask("POST /v1/volumes", fields);
  // Zeros and duplicates take no space, so the image may fit all the same.
  if (image.dataBytes > volume.freeBytes) {
    const [stored, free] = [sizeText(image.dataBytes), sizeText(volume.freeBytes)];
    deps.note(`the image takes ${stored}, and the cluster has space for ${free}: it may not fit`);
    // While bricks are down, the figure may be 0 although writes succeed with fewer copies.
    if (!request.force && volume.freeBytes > 0) await requireFit(deps, image, volume.freeBytes);
  }
  await asHost(deps, names, volume, (host, drive) => {
    // A new volume reads as zeros, so holes and zeros are skipped. -W writes in any order.
    // Skipping less than a grain of zeros would cut the data into small writes and chunks.
    const args = ["-n", "--target-is-zero", "-W", "-S", `${grainBytes}`, nameOf(drive)];
    return copyChecked(host, image, { drive, args });
  });
  // The limits are for hosts, and would only slow the copy.
  if (limits) await ask("POST /v1/volumes/{name}/limit", { ...own, ...limits });
  await ask("POST /v1/volumes/{name}/deny", { ...own, to: names.host, force: true });
  // The volume ends up with the access of any new one.
  if (!project) await ask("POST /v1/volumes/{name}/allow", { ...own, to: "loopback" });
}

/** A full cluster stops all hosts. So this reads the image, and counts its distinct grains. */
async function requireFit(deps: TransferDeps, image: Source, freeBytes: number): Promise<void> {
  const step = Math.ceil(image.dataBytes / grainBytes / sampledGrainsMax);
  const sums = new Set<number>();
  for await (const { bytes } of readPieces(deps, image)) {
    for (let from = 0; from < bytes.length; from += grainBytes) {
      const sum = crc32(bytes.subarray(from, from + grainBytes));
      if (sum % step === 0) sums.add(sum);
    }
  }
  const neededBytes = sums.size * step * grainBytes;
  if (neededBytes <= freeBytes) return;
  const message = `the image takes about ${sizeText(neededBytes)}, and only ${sizeText(freeBytes)} fit: add a brick, or delete data first; if the cluster has the same data already, give --force`;
  throw new CommandError(exitCode.conflict, message);
}
