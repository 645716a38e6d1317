import { CommandError, exitCode } from "../../exit-codes.ts";
import { exitNotInstalled } from "../run-program-io.ts";
import { type HostMachine, iscsiHostOf, namesAt, textAt } from "./host-machine-io.ts";
import { ruleAgainstVolumes } from "./multipath-settings.ts";
import { StuckPathError } from "./stuck-paths-io.ts";

/**
 * What keeps a host from using volumes. `endisk attach`, `endisk doctor` and the CSI node plugin
 * share these checks, which change nothing. No remedy needs END, since a node lacks its package.
 */

export interface HostFault {
  readonly text: string;
  /** A shell command for the host. */
  readonly remedy: string;
}

const rhelPackages = "iscsi-initiator-utils and device-mapper-multipath";
/** Longer than the 30 s after which the kernel repeats a read. */
const firstReadMsMax = 40_000;

export function faultText({ text, remedy }: HostFault): string {
  return `${text}; run \`${remedy}\``;
}

/** Throws with all that `hostFaults` finds. */
export async function requireHostTools(host: HostMachine): Promise<void> {
  const faults = await hostFaults(host);
  if (faults.length > 0) throw new CommandError(exitCode.failed, faults.map(faultText).join("; "));
}

/** The missing programs, or else the missing kernel modules and daemons. */
export async function hostFaults(host: HostMachine): Promise<HostFault[]> {
  const exitOf = async (program: string, args: readonly string[], { run } = host) =>
    (await run(program, args)).exit;
  const multipathd = await exitOf("multipathd", ["show", "daemon"]);
  const missing = [];
  const lacks = async (program: string, where = host) =>
    (await exitOf(program, ["--version"], where)) === exitNotInstalled;
  if (await lacks("iscsiadm", iscsiHostOf(host))) missing.push("open-iscsi");
  if (multipathd === exitNotInstalled) missing.push("multipath-tools");
  else {
    // Most systems install these with multipath-tools.
    if (await lacks("dmsetup")) missing.push("dmsetup");
    if (await lacks("udevadm")) missing.push("udev");
  }
  if (missing.length > 0) {
    const text = `this host lacks ${missing.join(" and ")} (on RHEL, install ${rhelPackages})`;
    return [{ text, remedy: `apt install ${missing.join(" ")}` }];
  }
  const faults: HostFault[] = [];
  for (const name of ["iscsi_tcp", "dm_multipath"]) {
    const isLoaded = namesAt(host, `/sys/module/${name}`).length > 0;
    if (isLoaded || (await exitOf("modprobe", ["--dry-run", name])) === 0) continue;
    const remedy = `modprobe ${name}  # after an upgrade of the kernel, reboot first`;
    faults.push({ text: `the kernel module ${name} does not load`, remedy });
  }
  // systemd may listen in iscsid's place, and start it when its socket is first used.
  const isListening = textAt(host, "/proc/1/net/unix").includes("@ISCSIADM_ABSTRACT_NAMESPACE");
  const isNameless = textAt(iscsiHostOf(host), "/etc/iscsi/initiatorname.iscsi") === "";
  if (isNameless && (await exitOf("systemctl", ["is-failed", "iscsid.service"])) === 0) {
    const remedy =
      'echo "InitiatorName=$(iscsi-iname)" > /etc/iscsi/initiatorname.iscsi; systemctl restart iscsid';
    faults.push({ text: "iscsid does not start, because this host has no name", remedy });
  } else if (!isListening) {
    faults.push({ text: "iscsid does not run", remedy: "systemctl enable --now iscsid" });
  }
  if (multipathd !== 0) {
    const remedy = "systemctl enable --now multipathd  # on RHEL, after mpathconf --enable";
    faults.push({ text: "multipathd does not run", remedy });
  }
  return faults;
}

/** `why` is a rule, or multipath's own words. */
export function blacklistFault(why: string): HostFault {
  const remedy = "grep -rA9 ^blacklist /etc/multipath*  # narrow it; multipathd reconfigure";
  return { text: `multipath's blacklist hides END's disks (${why})`, remedy };
}

/** A forecast from multipathd's settings, for a host that has no path to try yet. */
export async function blacklistFaults({ run }: HostMachine): Promise<HostFault[]> {
  const rule = ruleAgainstVolumes((await run("multipathd", ["show", "config"])).stdout);
  return rule === undefined ? [] : [blacklistFault(rule)];
}

/**
 * The line in which multipath says that its blacklist hides a path, such as "sda". Throws if
 * multipath hangs on the path, as while the volume's restore is stuck.
 */
export async function blacklistLineOf({ run }: HostMachine, device: string) {
  const args = ["-d", "-v3", `/dev/${device}`];
  const { exit, stdout, stderr } = await run("multipath", args, { timeoutMs: firstReadMsMax });
  if (exit === null) throw new StuckPathError(device);
  return new RegExp(`\\b${device}: .*blacklisted.*`).exec(stdout + stderr)?.[0];
}
