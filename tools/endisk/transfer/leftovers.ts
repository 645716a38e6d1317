import { isMountClone } from "../../../brick/cluster/mount-clones.ts";
import {
  isTransferName,
  type TransferKind,
  transferSuffix,
} from "../../../brick/cluster/transfer-names.ts";
import type { Host, Volume } from "../../../control/api/resources/cluster-resources.ts";

/** A transfer has a volume and a host of its own. Their names tell what a killed one has left. */

const hostPrefix = "iqn.2026-11.endisk.transfer:";
const nameCharactersMax = 63;

export interface TransferNames {
  /** 32 hex digits. */
  readonly id: string;
  readonly volume: string;
  readonly host: string;
}

export function transferNames(kind: TransferKind, name: string, id: string): TransferNames {
  const suffix = transferSuffix(kind, id);
  const volume = name.slice(0, nameCharactersMax - suffix.length) + suffix;
  return { id, volume, host: `${hostPrefix}${id}` };
}

export interface Leftovers {
  readonly volumes: readonly string[];
  readonly hosts: readonly string[];
}

/** The parts of transfers that copy nothing now. A volume that was opened to others stays. */
export function leftoversIn(
  volumes: readonly Pick<Volume, "name" | "uuid" | "allowed" | "connected" | "access" | "labels">[],
  hosts: readonly Pick<Host, "name" | "volumes">[],
): Leftovers {
  const idle = volumes
    .filter(({ name, uuid, connected }) => isTransferName(name, uuid) && connected.length === 0)
    // A mount has no session, and its lease removes it.
    .filter((volume) => !isMountClone(volume))
    .filter(({ access }) => access !== "everyone")
    .filter(({ allowed }) => allowed.every(({ host }) => host.startsWith(hostPrefix)))
    .map(({ name }) => name);
  return {
    volumes: idle,
    hosts: hosts
      .filter(({ name }) => name.startsWith(hostPrefix))
      .filter((host) => host.volumes.every(({ name }) => idle.includes(name)))
      .map(({ name }) => name),
  };
}
