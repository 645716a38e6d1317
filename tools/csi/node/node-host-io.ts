import { readlinkSync } from "node:fs";
import type { Daemon, HostMachine } from "../../linux/attach/host-machine-io.ts";
import { namesAt, textAt } from "../../linux/optional-files-io.ts";
import { runProgram } from "../../linux/run-program-io.ts";

/**
 * The node, as the plugin reaches it from its container. The node's programs run in the namespaces
 * of process 1. Some systems keep iscsid and multipathd in containers with files of their own, so
 * the programs that use those files run in the daemon's namespaces.
 */

export interface NodeLayout {
  /** The node's folders that are searched for programs first, with colons between them. */
  readonly programPath: string;
  readonly multipathFolder: string;
}

/** CAP_SYS_ADMIN in capabilities(7). */
const adminCapability = 1n << 21n;

export function nodeHost({ programPath: path, multipathFolder }: NodeLayout): HostMachine {
  const enter = (pid: string): HostMachine => {
    // The device mapper's tools wait for udev on a semaphore, so they need the IPC namespace.
    const namespaces = ["--target", pid, "--mount", "--net", "--ipc", "--"];
    return {
      root: `/proc/${pid}/root`,
      run: (program, args, options) =>
        runProgram("nsenter", [...namespaces, program, ...args], { ...options, path }),
    };
  };
  const pids = { iscsid: "1", multipathd: "1" };
  const enterDaemon = (daemon: Daemon) => {
    const isIt = (pid: string) => isDaemon(daemon, pid);
    // systemd may start a daemon only at its first use.
    if (!isIt(pids[daemon])) pids[daemon] = namesAt("/proc").find(isIt) ?? "1";
    // Process 1 is the safer way to the same files, as a starting daemon forks and exits.
    return enter(sharesNamespace(pids[daemon], "mnt") === false ? pids[daemon] : "1");
  };
  return { ...enter("1"), multipathFolder, enterDaemon };
}

/**
 * Any pod can call a process "iscsid", and the plugin would run that pod's iscsiadm as root. So the
 * process must have the node's network, and root's power over the node already.
 */
export function isDaemon(daemon: Daemon, pid: string, proc = "/proc"): boolean {
  if (textAt(`${proc}/${pid}/comm`) !== daemon) return false;
  const capabilities = /^CapEff:\s*(\w+)/m.exec(textAt(`${proc}/${pid}/status`))?.[1] ?? "0";
  if ((BigInt(`0x${capabilities}`) & adminCapability) === 0n) return false;
  return ["user", "net"].every((kind) => sharesNamespace(pid, kind, proc));
}

/** Whether a process is in that namespace of process 1. Null if it has just ended. */
function sharesNamespace(pid: string, kind: string, proc = "/proc"): boolean | null {
  try {
    return readlinkSync(`${proc}/${pid}/ns/${kind}`) === readlinkSync(`${proc}/1/ns/${kind}`);
  } catch {
    return null;
  }
}
