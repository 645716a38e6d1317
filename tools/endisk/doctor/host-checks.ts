import { parseAddress } from "../../../brick/rpc/address.ts";
import { multipathConfigPath, wwidOf } from "../../../control/api/hosts/multipath-config.ts";
import { counted } from "../../../control/state/counted-text.ts";
import type { HostFault } from "../../linux/attach/host-faults-io.ts";
import { error, type Finding, ok, warning } from "./findings.ts";

/** Judges whether a Linux host can attach volumes, and how those are that it has attached. */

export interface HostFacts {
  readonly faults: readonly HostFault[];
  /** The rules of multipath that would hide a new volume. */
  readonly blacklists: readonly HostFault[];
  /** Whether multipathd has END's `device` section. */
  readonly isConfigured: boolean;
  /** Whether libvirt or Proxmox is installed. */
  readonly runsGuests: boolean;
  readonly volumes: readonly VolumeFacts[];
}

export interface VolumeFacts {
  readonly name: string;
  /** The shell command for a volume that is not fully connected. */
  readonly attach: string;
  readonly wwn: string;
  readonly paths: readonly {
    readonly portal: string;
    /** "open", "timeout" or an errno. */
    readonly answer: string;
    readonly isLoggedIn: boolean;
  }[];
  readonly hasMap: boolean;
  /** The line in which multipath says that its blacklist hides a path. */
  readonly blacklisted: string | undefined;
  /** Whether the host's LVM has activated a volume inside a partition of the disk. */
  readonly hasLvmInPartition: boolean;
}

export function judgeHost(facts: HostFacts): Finding[] {
  const { faults, blacklists, volumes } = facts;
  if (faults.length > 0) return faults.map(({ text, remedy }) => error("initiator", text, remedy));
  const findings = [ok("initiator", "iscsid and multipathd run, and their modules load")];
  if (volumes.length === 0) {
    return [
      ...findings,
      ...blacklists.map(({ text, remedy }) => warning("multipath", text, remedy)),
    ];
  }
  if (!facts.isConfigured) {
    const text = "multipathd lacks END's settings, so I/O fails while no path works";
    const remedy = `rm -f ${multipathConfigPath}; ${volumes[0]!.attach}`;
    findings.push(error("multipath", text, remedy));
  }
  const guarded = volumes.filter((volume) => facts.runsGuests && volume.hasLvmInPartition);
  return [...findings, ...volumes.flatMap(judgeVolume), ...guarded.map(judgeLvm)];
}

function judgeVolume({ name, attach, wwn, paths, hasMap, blacklisted }: VolumeFacts): Finding[] {
  const working = paths.filter(({ isLoggedIn }) => isLoggedIn).length;
  const lost = paths
    .filter(({ isLoggedIn }) => !isLoggedIn)
    .map(({ portal, answer }) => {
      const finding = working === 0 ? error : warning;
      const head = `${name} has no path through ${portal}`;
      if (answer === "open") return finding("volume", `${head}, though it answers`, attach);
      const there = `on that machine; its firewall must pass TCP port ${parseAddress(portal).port}`;
      const remedy = `endisk doctor  # ${there}. If its brick was removed, run here: ${attach}`;
      return finding("volume", `${head}, which does not answer (${answer})`, remedy);
    });
  if (working === 0) return lost;
  if (blacklisted === undefined) {
    if (hasMap) return [ok("volume", `${name} has ${counted(working, "working path")}`), ...lost];
    return [error("volume", `${name} has no multipath device`, attach), ...lost];
  }
  // multipath.conf(5): an exception lifts only a rule of its own kind.
  const exceptions = `blacklist_exceptions {\\n wwid "${wwidOf(wwn)}"\\n device {\\n  vendor "ENDISK"\\n }\\n}\\n`;
  const mend = /wwid|vendor/.test(blacklisted)
    ? `printf '${exceptions}' > /etc/multipath/conf.d/endisk-${name}.conf; multipathd reconfigure`
    : "grep -rnE 'devnode|property|protocol' /etc/multipath*  # narrow it; multipathd reconfigure";
  const hides = hasMap ? `will hide ${name} when multipathd next starts` : `hides ${name}`;
  return [error("volume", `multipath's blacklist ${hides} (${blacklisted})`, mend), ...lost];
}

/** A guest's installer makes partitions. The host's own LVM, as on Proxmox, takes a whole disk. */
function judgeLvm({ name }: VolumeFacts): Finding {
  const text = `this host's LVM is active in a partition of ${name}, which may be a guest's disk`;
  const remedy = `vgchange -an GROUP; endisk detach ${name}; endisk attach ${name} --guest  # if so`;
  return warning("LVM", text, remedy);
}
