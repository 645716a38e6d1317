import { type MappedDrive, mapped, readPieces } from "./checked-copy-io.ts";
import { checkDestination, type OutgoingDisk, writeDisk } from "./destination-io.ts";
import type { Destination } from "./destination-options.ts";
import { type QemuDeps, requireQemuImg } from "./qemu-img-io.ts";
import { type RawTarget, writeZeros } from "./raw-target-io.ts";
import { asHost, type TransferDeps, withTransfer } from "./transfer-io.ts";

export interface ExportRequest extends Destination {
  readonly name: string;
  /** Without this and `at`, the present state is exported. */
  readonly snapshot?: string | undefined;
  readonly at?: string | undefined;
}

/** Copies a volume as it was at one time. Returns its size, and that time. */
export async function exportImage(deps: TransferDeps, request: ExportRequest) {
  const { name, snapshot, at } = request;
  await checkDestination(request);
  await requireQemuImg();
  return withTransfer(deps, "export", [name], async ([own]) => {
    const names = own!;
    const clone = { name, snapshot, at, as: names.volume, uuid: names.id };
    // The clone is the cluster's own: no quota counts it, and no tenant can use it.
    const access = { readOnly: true, loopback: false, project: null } as const;
    const made = await deps.ask("POST /v1/volumes/{name}/clone", { ...clone, ...access });
    const { sizeBytes } = made.volume;
    await asHost(deps, names, made.volume, async (host, drive) =>
      writeDisk(host, outgoingDisk(host, await mapped(host, drive)), request),
    );
    return { sizeBytes, takenAt: made.takenAt };
  });
}

function outgoingDisk(deps: QemuDeps, source: MappedDrive): OutgoingDisk {
  const { sizeBytes, dataBytes } = source.map;
  const writeRaw = async (target: RawTarget) => {
    let endBytes = 0;
    for await (const { offsetBytes, bytes, doneBytes } of readPieces(deps, source)) {
      await writeZeros(target, endBytes, offsetBytes);
      await target.write(offsetBytes, bytes);
      endBytes = offsetBytes + bytes.length;
      deps.progress?.(doneBytes, dataBytes);
    }
    await writeZeros(target, endBytes, sizeBytes);
  };
  return { sizeBytes, source, dataBytes: async () => dataBytes, writeRaw };
}
