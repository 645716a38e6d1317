import { exactSizeText, sizeText } from "../../../brick/metrics/size-text.ts";
import { volumeBytesStep } from "../../../brick/sizes.ts";
import type { InputOf } from "../../../control/api/client/api-call.ts";
import type { Volume } from "../../../control/api/resources/cluster-resources.ts";
import { CommandError, exitCode } from "../../exit-codes.ts";
import { UsageError } from "../command-line/options.ts";
import type { ImageFormat } from "./image-checks.ts";
import { inspectImage, requireQemuImg, volumeOptions } from "./qemu-img-io.ts";
import { copyAsHost, type TransferDeps, unlessAbsent, withTransfer } from "./transfer-io.ts";

export interface ImportRequest {
  readonly file: string;
  readonly format: ImageFormat | null;
  /** Null takes the image's size, rounded up to whole MiB. */
  readonly sizeBytes: number | null;
  readonly volume: Omit<InputOf<"POST /v1/volumes">, "sizeBytes" | "uuid" | "loopback">;
}

/**
 * Copies an image into a new volume. The volume gets its name last, so a volume of that name is
 * always complete.
 */
export async function importImage(deps: TransferDeps, request: ImportRequest): Promise<Volume> {
  const { ask } = deps;
  const { name, project } = request.volume;
  await requireQemuImg();
  const image = await inspectImage(request.file, request.format);
  const sizeBytesMin = Math.ceil(image.sizeBytes / volumeBytesStep) * volumeBytesStep;
  const sizeBytes = request.sizeBytes ?? sizeBytesMin;
  if (sizeBytes < sizeBytesMin) {
    const [given, least] = [sizeBytes, sizeBytesMin].map(exactSizeText);
    throw new UsageError(`--size ${given} is less than the ${least} of ${request.file}`);
  }
  if ((await unlessAbsent(ask("GET /v1/volumes/{name}", { name }))) !== null) {
    const message = `there is a volume ${name} already, and an import makes a new one: choose another name`;
    throw new CommandError(exitCode.conflict, message);
  }
  return withTransfer(deps, "import", name, async (names) => {
    const own = { name: names.volume };
    const fields = {
      ...request.volume,
      ...own,
      sizeBytes,
      uuid: names.id,
      loopback: false,
    } as const;
    const volume = await ask("POST /v1/volumes", fields);
    // Zeros and duplicates take no space, so the image may fit all the same.
    if (Math.min(image.storedBytes, sizeBytes) > volume.freeBytes) {
      const [stored, free] = [sizeText(image.storedBytes), sizeText(volume.freeBytes)];
      deps.note(`the image takes ${stored}, and the cluster has room for ${free}: it may not fit`);
    }
    await copyAsHost(deps, names, volume, (login) => [
      // A new volume reads as zeros, so holes and zeros are skipped. -W writes in any order.
      ...["-n", "--target-is-zero", "-W", "-f", image.format, image.path],
      ...["--target-image-opts", volumeOptions(login)],
    ]);
    await ask("POST /v1/volumes/{name}/deny", { ...own, to: names.host, force: true });
    // The volume ends up with the access of any new one.
    if (!project) await ask("POST /v1/volumes/{name}/allow", { ...own, to: "loopback" });
    // The portal may not have noticed yet that qemu-img has closed its session.
    return ask("POST /v1/volumes/{name}/rename", { ...own, to: name, force: true });
  });
}
