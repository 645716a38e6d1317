import { randomBytes } from "node:crypto";
import { hostname } from "node:os";
import { isLoopback, parseAddress } from "../../../brick/rpc/address.ts";
import { type AttachGrant, attachedHostPrefix } from "../../../control/api/attach-protocol.ts";
import {
  leaveCluster,
  registerHost,
  showGrant,
} from "../../../control/api/client/attach-client-io.ts";
import { devicePathOf } from "../../../control/api/hosts/multipath-config.ts";
import type { JoinToken } from "../../../control/api/join-token.ts";
import { CommandError, exitCode, exitOfFault } from "../../exit-codes.ts";
import {
  type Attachment,
  forgetAttachment,
  readAttachment,
  saveAttachment,
} from "./attachments-io.ts";
import { installBootUnit, removeBootUnit } from "./boot-unit-io.ts";
import { choosePortals } from "./choose-portals.ts";
import { connectDisk, disconnectDisk, liveSessions, releaseDisk } from "./connect-disk-io.ts";
import { requireHostTools } from "./host-faults-io.ts";
import { addressesOfThisMachine, type HostMachine, textAt } from "./host-machine-io.ts";
import { diskOf } from "./iscsi-sessions-io.ts";

/**
 * The steps of `endisk attach` and `endisk detach`. Each attachment has an initiator name and a
 * secret of its own, and the cluster forgets them at the detach. So the sessions of an earlier
 * attachment can never come back with their queued writes.
 */

export interface AttachDeps {
  readonly host: HostMachine;
  /** The API addresses that the user gave; if there are none, the remembered ones are used. */
  readonly from: readonly string[];
  /** Whether the user said that a virtual machine uses the disk. It is remembered. */
  readonly isGuest?: boolean;
  /** The API addresses of the bricks on this machine. */
  findCluster(): readonly string[];
  /** It is called only if the host has no access yet. */
  getToken(): Promise<JoinToken>;
  note(text: string): void;
}

export interface Attached {
  readonly volume: string;
  readonly device: string;
  readonly initiator: string;
  readonly isGuest: boolean;
  /** HOST:PORT of the chosen portals, and how many of them are paths of the device by now. */
  readonly portals: readonly string[];
  readonly paths: number;
}

/** Attaches the volume. If it is attached, it brings portals and paths up to date. */
export async function attachVolume(deps: AttachDeps, volume: string): Promise<Attached> {
  const { host } = deps;
  await requireHostTools(host);
  const record = await getAccess(deps, volume);
  const disk = diskOf(record, record.grant);
  const { initiator, isGuest = false } = record;
  const map = await connectDisk(host, disk, isGuest ? "guestAcrossBoots" : "host");
  await installBootUnit(host, volume, disk, record.machineId);
  // udev makes the link, and a power failure right after this command must not lose the records.
  await host.run("udevadm", ["settle", `--exit-if-exists=${devicePathOf(disk.wwn)}`]);
  await host.run("sync", ["--file-system", "/etc", "/var/lib"]);
  const portals = disk.portals.map(({ address }) => address);
  const device = devicePathOf(disk.wwn);
  // The map was read while it still had the paths of portals that are no longer used.
  const paths = liveSessions(host, disk).filter(({ blockDevice }) =>
    map.paths.includes(blockDevice ?? ""),
  );
  return { volume, device, initiator, isGuest, portals, paths: paths.length };
}

type Granted = Attachment & { readonly grant: AttachGrant };

/** The first half of `attachVolume`: all that concerns the cluster. The result is saved. */
export async function getAccess(deps: AttachDeps, volume: string): Promise<Granted> {
  const { host, from } = deps;
  const known = readAttachment(host, volume);
  const again = `run \`endisk detach ${volume}\` first`;
  if (known !== null && known.machineId !== machineIdOf(host)) {
    const message = `${volume} was attached on the machine of which this one is a copy; ${again}`;
    throw new CommandError(exitCode.conflict, message);
  }
  // The host may have activated something by now, which only a detach rules out.
  if (known !== null && deps.isGuest && !known.isGuest) {
    throw new CommandError(exitCode.conflict, `${volume} is attached without --guest; ${again}`);
  }
  if (known !== null) {
    const apis = from.length > 0 ? from : known.apis;
    const shown = await showGrant(apis, known, volume);
    if (shown.ok) return saveGrant(host, volume, { ...known, apis: [...apis] }, shown.value);
    const { code, message } = shown.fault;
    if (known.grant !== undefined && code === "unavailable") {
      deps.note(`the known portals are used, because no brick could be asked: ${message}`);
      return { ...known, grant: known.grant };
    }
    if (known.grant !== undefined || code === "forbidden") {
      const why = `${volume} is attached, but ${message}`;
      const orRename = from.length > 0 ? ", or rename another cluster's volume to attach both" : "";
      throw new CommandError(exitCode.conflict, `${why}; ${again}${orRename}`);
    }
  }
  const apis = [...(from.length > 0 ? from : deps.findCluster())];
  const token = await deps.getToken();
  const record = { isGuest: deps.isGuest, ...(known ?? newCredentials(host)), apis };
  saveAttachment(host, volume, record);
  const reply = await registerHost(apis, record, volume, token);
  if (reply.ok) return saveGrant(host, volume, record, reply.value);
  // One brick may have taken the token without an answer, and the next one has refused it.
  const shown = reply.fault.code === "refused" ? await showGrant(apis, record, volume) : reply;
  if (shown.ok) return saveGrant(host, volume, record, shown.value);
  if (shown.fault.code !== "unavailable") forgetAttachment(host, volume);
  const wrong = `the cluster at ${apis[0]} does not take this token: it is mistyped, is for another cluster, or was made before the secret was rotated`;
  const message = reply.fault.code === "sign_in" ? wrong : reply.fault.message;
  throw new CommandError(exitOfFault(reply.fault), message);
}

function newCredentials(host: HostMachine) {
  const name = hostname()
    .toLowerCase()
    .replace(/[^a-z0-9.-]/g, "-");
  const initiator = `${attachedHostPrefix}${name}:${randomBytes(6).toString("hex")}`;
  return { initiator, secret: randomBytes(24).toString("hex"), machineId: machineIdOf(host) };
}

function machineIdOf(host: HostMachine): string {
  const id = textAt(host, "/etc/machine-id");
  if (/^[0-9a-f]{32}$/.test(id)) return id;
  throw new CommandError(exitCode.failed, "this host has no /etc/machine-id; it must run systemd");
}

function saveGrant(host: HostMachine, volume: string, record: Attachment, grant: AttachGrant) {
  if (record.grant !== undefined && record.grant.wwn !== grant.wwn) {
    const message = `${volume} is another volume now; run \`endisk detach ${volume}\` first`;
    throw new CommandError(exitCode.conflict, message);
  }
  const ownAddresses = addressesOfThisMachine();
  const isClusterHere = record.apis.some((api) => {
    const { host: name } = parseAddress(api);
    return isLoopback(name) || ownAddresses.includes(name);
  });
  const used = record.grant?.portals.map(({ portalAddress }) => portalAddress) ?? [];
  const portals = choosePortals(grant, { ownAddresses, isClusterHere, used });
  if (portals.length === 0) {
    const message =
      "the bricks' portals listen on loopback only, where this host cannot reach them";
    throw new CommandError(exitCode.conflict, `${message}; start them with another --portal`);
  }
  const others = portals
    .map(({ apiAddress }) => apiAddress)
    .filter((api) => isClusterHere || !isLoopback(parseAddress(api).host));
  const apis = [...new Set([record.apis[0]!, ...others])];
  const granted = { ...record, apis, grant: { ...grant, portals } };
  saveAttachment(host, volume, granted);
  return granted;
}

/** Detaches the volume and gives up the access. Returns false if it was not attached. */
export async function detachVolume(
  { host, note }: Pick<AttachDeps, "host" | "note">,
  volume: string,
  discardsQueued: boolean,
): Promise<boolean> {
  const record = readAttachment(host, volume);
  if (record === null) return false;
  if (record.grant !== undefined) {
    const disk = diskOf(record, record.grant);
    await releaseDisk(host, disk, discardsQueued);
    await removeBootUnit(host, volume);
    await disconnectDisk(host, disk);
    if (new RegExp(`^[^#\n]*${disk.wwn}`, "m").test(textAt(host, "/etc/fstab"))) {
      note("/etc/fstab still names this disk; remove that line");
    }
  }
  // On a copy of the machine, the access belongs to the original.
  const left =
    record.machineId === machineIdOf(host) ? await leaveCluster(record.apis, record) : null;
  // Anybody can forge a refusal, so even "does not know this host" proves nothing.
  if (left?.ok === false) {
    const { initiator } = record;
    const commands = `\`endisk volume deny ${volume} ${initiator} --force\` and \`endisk host remove ${initiator}\``;
    note(`${left.fault.message}; if \`endisk host list\` there shows this host, run ${commands}`);
  }
  forgetAttachment(host, volume);
  return true;
}
