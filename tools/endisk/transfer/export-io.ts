import { openPieces } from "./checked-copy-io.ts";
import { checkDestination, type OutgoingDisk, writeDisk } from "./destination-io.ts";
import type { Destination } from "./destination-options.ts";
import { type Drive, mapDrive, type QemuDeps, requireQemuImg } from "./qemu-img-io.ts";
import type { RawTarget } from "./raw-target-io.ts";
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
  return withTransfer(deps, "export", name, async (names) => {
    const clone = { name, snapshot, at, as: names.volume, uuid: names.id };
    // The clone is the cluster's own: no quota counts it, and no tenant can use it.
    const access = { readOnly: true, loopback: false, project: null } as const;
    const made = await deps.ask("POST /v1/volumes/{name}/clone", { ...clone, ...access });
    const { sizeBytes } = made.volume;
    await asHost(deps, names, made.volume, (host, drive) =>
      writeDisk(host, outgoingDisk(host, drive, sizeBytes), request),
    );
    return { sizeBytes, takenAt: made.takenAt };
  });
}

function outgoingDisk(deps: QemuDeps, drive: Drive, sizeBytes: number): OutgoingDisk {
  const writeRaw = async (target: RawTarget) => {
    await using pieces = await openPieces(deps, drive);
    for (let at = 0; at < sizeBytes;) {
      const piece = await pieces.read(at);
      await target.write(at, piece);
      at += piece.length;
      deps.progress?.(at / sizeBytes);
    }
  };
  return { sizeBytes, drive, dataBytes: () => mapDrive(deps, drive), writeRaw };
}
