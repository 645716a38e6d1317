import { sizeText } from "../../../brick/metrics/size-text.ts";
import { addressText, isSameHost, parseAddress } from "../../../brick/rpc/address.ts";
import { CommandError, exitCode } from "../../exit-codes.ts";
import { asOwnerOf } from "../../linux/as-owner-io.ts";
import { shellUnit } from "../../linux/brick-units.ts";
import { UsageError } from "../command-line/options.ts";
import {
  type BrickIdentity,
  readIdentity,
  requireSameRole,
  withOptions,
  writeIdentity,
} from "../data-folder/brick-identity-io.ts";
import { pidFileHolder, pidFileIn, takePidFile } from "../server/pid-file-io.ts";
import { type Addresses, firstHostHere, nextFree, portsOf } from "./addresses-io.ts";
import type { Wishes } from "./wishes.ts";

/**
 * A brick's folder remembers addresses and a rack, which become wrong when its disk or its machine
 * moves. `endisk setup` fits them to the machine as it is now, and to the options. It changes only
 * stopped bricks, so that the operator chooses when hosts lose a path.
 */

export interface ThisMachine {
  /** Its bricks that the command does not name. */
  readonly others: readonly BrickIdentity[];
  /** Its address, for a brick that has another machine's. */
  ownHost(): Promise<string>;
}

export interface BrickChange {
  readonly folder: string;
  readonly identity: BrickIdentity;
  /** What changes, for people; empty if nothing does. */
  readonly text: string;
}

/**
 * Plans the new identities of the bricks in `folders`, and changes nothing.
 * @throws UsageError, CommandError or BrickStartError for a wish that cannot be met.
 */
export async function planChanges(
  folders: readonly string[],
  wishes: Wishes,
  machine: ThisMachine,
): Promise<BrickChange[]> {
  requireOneRack(wishes, machine);
  const bricks = folders.map((folder) => {
    return { folder, known: readIdentity(folder)!, isRunning: !!pidFileHolder(pidFileIn(folder)) };
  });
  const running = bricks.filter(({ isRunning }) => isRunning).map(({ known }) => known);
  const taken = portsOf([...machine.others, ...running]);
  const planned: BrickIdentity[] = [];
  for (const { folder, known, isRunning } of bricks) {
    requireSameRole(folder, known, wishes);
    const addresses = await addressesHere(known, wishes, machine, isRunning ? null : taken);
    const announce = addresses.portal === known.portal ? known.announce : null;
    planned.push(withOptions(known, { ...wishes, ...addresses, announce }));
  }
  // Bricks that move together do not know each other's new addresses either.
  const moved = planned.filter(({ listen }, at) => listen !== bricks[at]!.known.listen);
  const searchAt = [...new Set([...wishes.peers, ...moved.map(({ listen }) => listen)])];
  return bricks.map(({ folder, known, isRunning }, at) => {
    const searches = wishes.peers.length > 0 || moved.includes(planned[at]!);
    const identity = { ...planned[at]!, ...(searches && { searchAt }) };
    const text = changeText(known, identity, wishes);
    if (text === "" || !isRunning) return { folder, identity, text };
    const how = `ask \`endisk brick can-stop ${known.number}\`, run \`systemctl stop ${shellUnit(folder)}\`, and repeat this command`;
    const why = `brick ${known.number} in ${folder} runs, so it cannot get ${text}`;
    throw new CommandError(exitCode.inUse, `${why}: ${how}`);
  });
}

/** Stores a planned identity. A power cut leaves the old one or the new one. */
export function applyChange({ folder, identity }: BrickChange): Promise<void> {
  return asOwnerOf(folder, async () => {
    const pidFile = await takePidFile(pidFileIn(folder));
    try {
      writeIdentity(folder, identity);
    } finally {
      pidFile.release();
    }
  });
}

function requireOneRack({ domain }: Wishes, { others }: ThisMachine): void {
  const other = others.find((brick) => brick.domain !== "" && brick.domain !== domain);
  if (domain === null || other === undefined) return;
  const why = `brick ${other.number} of this machine is in ${other.domain}, and a machine is in one rack`;
  throw new UsageError(
    `--domain ${domain}: ${why}; to move it, give the folders of all its bricks`,
  );
}

/** A brick keeps its ports if they are free. `taken` is null for a brick that listens at them. */
async function addressesHere(
  known: BrickIdentity,
  wishes: Wishes,
  { others, ownHost }: ThisMachine,
  taken: Set<number> | null,
): Promise<Addresses> {
  const own = wishes.address ?? (await firstHostHere([known.listen])) ?? (await ownHost());
  const hostFor = async (role: keyof Addresses) => {
    const { host } = parseAddress(known[role]);
    if (isSameHost(host, parseAddress(known.listen).host)) return own;
    const here = await firstHostHere([known, ...others].map((brick) => brick[role]));
    if (here !== undefined || role === "api" || known.witness) return here ?? own;
    const why = `brick ${known.number} has its portal at ${host}, which is no address of this machine`;
    throw new UsageError(`${why}: give the one at which hosts log in as --portal`);
  };
  const place = async (role: keyof Addresses, given: string | null = null) => {
    const old = parseAddress(known[role]);
    const host = given ?? (await hostFor(role));
    const wanted = isSameHost(host, old.host) ? old : { ...old, host };
    const address = taken === null ? addressText(wanted) : await nextFree(wanted, taken);
    return address === addressText(old) ? known[role] : address;
  };
  return {
    listen: await place("listen"),
    portal: await place("portal", wishes.portal),
    api: await place("api"),
  };
}

function changeText(old: BrickIdentity, now: BrickIdentity, { peers }: Wishes): string {
  const differs = (field: keyof BrickIdentity) => old[field] !== now[field];
  const changes = [
    differs("listen") && `the address ${now.listen}`,
    differs("portal") && `the portal ${now.portal}`,
    differs("api") && `the API at ${now.api}`,
    differs("domain") && `the domain "${now.domain}"`,
    differs("deviceClass") && `the device class ${now.deviceClass ?? "that it detects"}`,
    (differs("capacityBytes") || differs("fileSystemBytes")) &&
      `a capacity of ${sizeText(now.capacityBytes)}`,
    peers.some((peer) => !old.searchAt?.includes(peer)) && "new addresses of its peers",
  ];
  return changes.filter(Boolean).join(", ");
}
