import { existsSync, rmSync } from "node:fs";
import { dirname, join } from "node:path";
import { addressText } from "../../../brick/rpc/address.ts";
import type { AttachGrant } from "../../../control/api/attach-protocol.ts";
import type { HostCredentials } from "../../../control/api/client/attach-client-io.ts";
import { CommandError, exitCode } from "../../exit-codes.ts";
import { outputOf } from "../run-program-io.ts";
import {
  type HostMachine,
  iscsiHostOf,
  namesAt,
  removeDraft,
  replaceFile,
  textAt,
} from "./host-machine-io.ts";
import { runUnlocked } from "./iscsiadm-io.ts";

/**
 * One volume's records and sessions in open-iscsi. Each volume has an `iface` of its own, which
 * carries the initiator name. Every call names it, so other targets are never touched, and the
 * name in /etc/iscsi, which cloned machines share, is never used.
 */

export interface Portal {
  /** HOST:PORT. */
  readonly address: string;
  /** The tag of its portal group: the brick's number. */
  readonly tag: number;
}

/** All that a host needs to log in to a volume. */
export interface Disk {
  readonly target: string;
  /** 32 hex digits. */
  readonly wwn: string;
  readonly portals: readonly Portal[];
  /** The host's iSCSI name, which is also its CHAP user. */
  readonly initiator: string;
  readonly secret: string;
}

/** Enough to find a disk on this host, and to remove it. */
export type DiskName = Pick<Disk, "target" | "wwn">;

/** `grant` has the chosen portals only. */
export function diskOf({ initiator, secret }: HostCredentials, grant: AttachGrant): Disk {
  const portals = grant.portals.map(({ portalAddress, brick }) => ({
    address: portalAddress,
    tag: brick,
  }));
  return { target: grant.target, wwn: grant.wwn, portals, initiator, secret };
}

export interface Session {
  readonly id: string;
  /** HOST:PORT, as in its record. */
  readonly portal: string;
  readonly initiator: string;
  readonly isLoggedIn: boolean;
  /** Such as "sda". Undefined until the kernel has scanned the session. */
  readonly blockDevice: string | undefined;
}

/** Debian 12 keeps open-iscsi's records in the second folder, most other systems in the first. */
const recordFolders = ["/var/lib/iscsi", "/etc/iscsi"];
const sessionsFolder = "/sys/class/iscsi_session";
/** Before a login, iscsiadm and iscsid examine each session of the host, once for each portal. */
const sessionScanMsMax = 150;
/** An exit code of iscsiadm(8). */
const exitAuthenticationFailed = 24;

/** They override /etc/iscsi/iscsid.conf, which may be tuned for another vendor. */
const nodeSettings = {
  // open-iscsi's own service tries only once, and a dead portal holds up the boot.
  "node.startup": "manual",
  "node.conn[0].startup": "manual",
  "node.leading_login": "No",
  "node.session.nr_sessions": 1,
  "node.session.scan": "auto",
  "node.session.initial_login_retry_max": 1,
  "node.conn[0].timeo.login_timeout": 10,
  // Notice a dead machine after 10 s, hand its I/O to multipath, and reconnect without an end.
  "node.conn[0].timeo.noop_out_interval": 5,
  "node.conn[0].timeo.noop_out_timeout": 5,
  "node.session.timeo.replacement_timeout": 5,
  "node.session.reopen_max": 0,
};

function ifaceOf({ wwn }: Pick<Disk, "wwn">): string {
  return `endisk-${wwn}`;
}

/** The arguments of iscsiadm that select all node records of the volume. */
export function nodeArguments(disk: DiskName): string[] {
  return ["-m", "node", "-T", disk.target, "-I", ifaceOf(disk)];
}

/** iscsiadm reads all records for each call, and fails if another call deletes one meanwhile. */
let lastChange: Promise<unknown> = Promise.resolve();

function oneAtATime(change: () => Promise<void>): Promise<void> {
  const done = lastChange.then(change);
  lastChange = done.catch(() => {});
  return done;
}

/** Writes the iface, and a node record for each portal. Sessions that exist go on. */
export function writeRecords(host: HostMachine, disk: Disk): Promise<void> {
  const iscsiadm = (...args: string[]) => outputOf(runUnlocked(host), "iscsiadm", args);
  return oneAtATime(async () => {
    // `iscsiadm -m iface` examines all sessions of the host, so it only shows where the file goes.
    if (!findIface(host, disk)) await iscsiadm("-m", "iface", "-I", ifaceOf(disk), "-o", "new");
    replaceRecord(host, findIface(host, disk), () => ifaceText(disk));
    for (const { address, tag } of disk.portals) {
      const find = () => recordsOf(host, disk).find(({ portal }) => portal === address);
      if (!find()) await iscsiadm(...nodeArguments(disk), "-p", `${address},${tag}`, "-o", "new");
      // `iscsiadm -v SECRET` would show the secret in the process list.
      replaceRecord(host, find(), (text) => withSettings(text, disk));
    }
  });
}

interface RecordFile {
  readonly folder: string;
  readonly path: string;
}

function replaceRecord(
  machine: HostMachine,
  record: RecordFile | undefined,
  change: (text: string) => string,
): void {
  if (record === undefined) {
    const message = `open-iscsi keeps its records in neither ${recordFolders.join(" nor ")}`;
    throw new CommandError(exitCode.failed, message);
  }
  const [host, { path, folder }] = [iscsiHostOf(machine), record];
  replaceFile(host, path, change(textAt(host, path)), { mode: 0o600, draftFolder: folder });
}

function findIface(host: HostMachine, disk: DiskName): RecordFile | undefined {
  return recordFolders
    .map((folder) => ({ folder, path: `${folder}/ifaces/${ifaceOf(disk)}` }))
    .find(({ path }) => existsSync(join(iscsiHostOf(host).root, path)));
}

function ifaceText(disk: Disk): string {
  return `iface.iscsi_ifacename = ${ifaceOf(disk)}
iface.transport_name = tcp
iface.initiatorname = ${disk.initiator}
`;
}

/** A node record's text with END's settings, and with no credentials but those of the disk. */
export function withSettings(record: string, { initiator, secret }: Disk): string {
  const settings = {
    ...nodeSettings,
    // A record has its own copy of the iface, and may be left from an earlier name of this host.
    "iface.initiatorname": initiator,
    "node.session.auth.authmethod": "CHAP",
    "node.session.auth.chap_algs": "SHA256",
    "node.session.auth.username": initiator,
    "node.session.auth.password": secret,
  };
  const kept = record.split("\n").filter((line) => {
    return !/^(?:# END|node\.session\.auth\.)/.test(line) && !(line.split(" ")[0]! in settings);
  });
  const added = Object.entries(settings).map(([name, value]) => `${name} = ${value}`);
  return [...kept, ...added, "# END RECORD", ""].join("\n");
}

/** The node records lie in FOLDER/nodes/TARGET/HOST,PORT,TAG/IFACE. */
function recordsOf(machine: HostMachine, disk: DiskName) {
  const host = iscsiHostOf(machine);
  return recordFolders.flatMap((folder) =>
    namesAt(host, `${folder}/nodes/${disk.target}`).flatMap((name) => {
      const path = `${folder}/nodes/${disk.target}/${name}/${ifaceOf(disk)}`;
      if (!namesAt(host, dirname(path)).includes(ifaceOf(disk))) return [];
      const [address, port] = name.split(",");
      return [{ folder, path, portal: addressText({ host: address!, port: Number(port) }) }];
    }),
  );
}

/**
 * Logs in to all portals at once. Returns why one failed, or null if all have answered. iscsid goes
 * on with a login after iscsiadm was ended, which gets `waitMs` for the portals' answers.
 */
export async function logIn(host: HostMachine, disk: Disk, waitMs: number) {
  const timeoutMs = waitMs + sessionScanMsMax * namesAt(host, sessionsFolder).length;
  const args = [...nodeArguments(disk), "--login"];
  const { exit, stderr } = await runUnlocked(host)("iscsiadm", args, { timeoutMs });
  if (exit === 0) return null;
  if (exit === exitAuthenticationFailed) return "the cluster refuses this host";
  return /initiator reported error \((.*)\)/.exec(stderr)?.[1] ?? stderr.trim().split("\n").at(-1)!;
}

export function sessionsOf(host: HostMachine, disk: Pick<Disk, "wwn">): Session[] {
  return sessionsByDisk(host)(disk);
}

/** The block devices of those sessions that the kernel has scanned. */
export function pathsOf(sessions: readonly Session[]): string[] {
  return sessions.flatMap(({ blockDevice }) => blockDevice ?? []);
}

/** Lists the host's sessions once, for a caller that then asks for many disks. */
export function sessionsByDisk(host: HostMachine): (disk: Pick<Disk, "wwn">) => Session[] {
  const byIface = Map.groupBy(namesAt(host, sessionsFolder), (name) =>
    textAt(host, `${sessionsFolder}/${name}/ifacename`),
  );
  return (disk) => byIface.get(ifaceOf(disk))?.map((name) => sessionNamed(host, name)) ?? [];
}

function sessionNamed(host: HostMachine, name: string): Session {
  const folder = `${sessionsFolder}/${name}`;
  const id = name.slice("session".length);
  const of = (field: string) =>
    textAt(host, `/sys/class/iscsi_connection/connection${id}:0/${field}`);
  const portal = addressText({
    host: of("persistent_address"),
    port: Number(of("persistent_port")),
  });
  const target = namesAt(host, `${folder}/device`).find((entry) => entry.startsWith("target"));
  const lun = `${folder}/device/${target}/${target?.slice("target".length)}:0`;
  const [blockDevice] = namesAt(host, `${lun}/block`);
  const isLoggedIn = textAt(host, `${folder}/state`) === "LOGGED_IN";
  const initiator = textAt(host, `${folder}/initiatorname`);
  return { id, portal, initiator, isLoggedIn, blockDevice };
}

/** Ends the sessions and deletes the records of all portals but `kept`. */
export async function dropPortals(host: HostMachine, disk: DiskName, kept: readonly Portal[]) {
  const isDropped = ({ portal }: { portal: string }) =>
    !kept.some(({ address }) => address === portal);
  // A logout by id reads no records. So it needs no turn, and a slow one holds up no other disk.
  for (const { id, portal } of sessionsOf(host, disk).filter(isDropped)) {
    const { stderr } = await runUnlocked(host)("iscsiadm", ["-m", "session", "-r", id, "--logout"]);
    if (sessionsOf(host, disk).some((session) => session.id === id)) {
      throw new CommandError(exitCode.failed, `cannot log out at ${portal}: ${stderr}`);
    }
  }
  await oneAtATime(async () => {
    // A draft holds the secret too.
    for (const folder of recordFolders)
      removeDraft(iscsiHostOf(host), `${folder}/${ifaceOf(disk)}`);
    for (const { portal } of recordsOf(host, disk).filter(isDropped)) {
      const node = [...nodeArguments(disk), "-p", portal];
      await outputOf(runUnlocked(host), "iscsiadm", [...node, "-o", "delete"]);
    }
    const iface = findIface(host, disk);
    if (kept.length === 0 && iface) rmSync(join(iscsiHostOf(host).root, iface.path));
  });
}

/** Makes the kernel read the size of a session's disk again. */
export async function rescan(host: HostMachine, { id }: Session): Promise<void> {
  await outputOf(runUnlocked(host), "iscsiadm", ["-m", "session", "-r", id, "--rescan"]);
}
