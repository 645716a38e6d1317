import type { Host, Volume } from "../../../control/api/resources/cluster-resources.ts";
import { isTransferName } from "../../../control/state/values.ts";

/**
 * A transfer works with a volume and a host of its own. The volume's name ends in the first digits
 * of its uuid. No name that a person chooses does that, so END can tell what a killed transfer has
 * left behind.
 */

const hostPrefix = "iqn.2026-11.endisk.transfer:";
const idDigits = 8;
/** The longest volume name has 63 characters. */
const stemCharactersMax = 63 - ".import-".length - idDigits;

export interface TransferNames {
  /** 32 hex digits. */
  readonly id: string;
  readonly volume: string;
  readonly host: string;
}

export function transferNames(kind: "import" | "export", name: string, id: string): TransferNames {
  const tag = `${kind}-${id.slice(0, idDigits)}`;
  const volume = `${name.slice(0, stemCharactersMax)}.${tag}`;
  return { id, volume, host: `${hostPrefix}${id}` };
}

export interface Leftovers {
  readonly volumes: readonly string[];
  readonly hosts: readonly string[];
}

/** The parts of transfers that copy nothing now. A volume that was opened to others stays. */
export function leftoversIn(
  volumes: readonly Pick<Volume, "name" | "uuid" | "allowed" | "connected" | "access">[],
  hosts: readonly Pick<Host, "name" | "volumes">[],
): Leftovers {
  const idle = volumes
    .filter(({ name, uuid, connected }) => isTransferName(name, uuid) && connected.length === 0)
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
