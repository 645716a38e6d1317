import { spawn } from "node:child_process";
import { once } from "node:events";
import { closeSync, copyFileSync, mkdirSync, mkdtempSync, openSync, readFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import koffi from "koffi";
import {
  outputOf,
  type ProgramOptions,
  type RunProgram,
  runProgram,
} from "../../tools/linux/run-program-io.ts";
import { debianRoot } from "./debian-root-io.ts";

/**
 * Bare Debian machines with real systemd, on a network of their own. Each is a container of
 * systemd-nspawn on an overlay of one root. It needs root.
 *
 *     const lab = await Lab.open();
 *     after(() => lab.close());
 *     const a = await lab.addMachine("a", { disks: ["/srv/disk1"] });     // at 10.0.0.1
 *     await a.install(await buildPackage(lab.folder));
 *     await a.sh("endisk --version");
 *
 * Processes, mounts and network devices all live in the namespaces of one process, which ends with
 * its standard input. So the kernel removes them even if the test is killed.
 */

const bootMsMax = 120_000;
const pollEveryMs = 100;

/** Its argument is the lab's folder. `cat` holds the namespaces, and the rest cleans up. */
const labScript = `
mount --bind "$(findmnt -n -t cgroup2 -o TARGET | head -1)" /sys/fs/cgroup
cgroup=/sys/fs/cgroup/$(basename "$1")
mkdir "$cgroup"
unshare --net --pid --fork --mount-proc sh -ec '
  mount -t tmpfs tmpfs /run
  ip link set lo up
  ip link add bridge0 type bridge
  ip address add 10.0.0.254/24 dev bridge0
  ip link set bridge0 up
  echo ready
  exec cat' || true
find "$cgroup" -depth -type d -delete
rm -rf --one-file-system "$1"`;

export class Lab {
  /** The address at which machines reach the programs that run on the bridge. */
  readonly address = "10.0.0.254";
  /** The network device to which the machines, and any tap devices, are connected. */
  readonly bridge = "bridge0";
  /** A temporary folder, which is deleted with the lab. Machines see it read-only at /mnt/lab. */
  readonly sharedFolder: string;
  readonly folder: string;
  /** Ends all machines at once, and removes everything. */
  readonly close: () => Promise<void>;
  readonly #pid: number;
  #machineCount = 0;

  private constructor(folder: string, pid: number, close: () => Promise<void>) {
    this.folder = folder;
    this.sharedFolder = join(folder, "shared");
    this.#pid = pid;
    this.close = close;
    mkdirSync(this.sharedFolder);
  }

  static async open(): Promise<Lab> {
    const folder = mkdtempSync(join(tmpdir(), "endisk-lab-"));
    // It is detached, so that a signal to the test's process group does not end the clean-up.
    const holder = spawn("unshare", ["--mount", "sh", "-ec", labScript, "sh", folder], {
      detached: true,
      stdio: ["pipe", "pipe", "inherit"],
    });
    const ended = once(holder, "exit");
    await Promise.race([once(holder.stdout, "data"), ended]);
    if (holder.exitCode !== null) throw new Error("no namespaces could be made: run this as root");
    return new Lab(folder, childOf(childOf(holder.pid!)), async () => {
      holder.stdin.end();
      await ended;
    });
  }

  /** Boots a new machine. The first has the address 10.0.0.1, the second 10.0.0.2, and so on. */
  async addMachine(name: string, options: MachineOptions = {}): Promise<Machine> {
    const { disks = [], diskSize = "4G", packages } = options;
    const machine = new Machine(this, name, ++this.#machineCount, disks);
    await this.prepare(`
      mkdir ${this.folder}/${name}; cd ${this.folder}/${name}; mkdir upper work root
      mount -t overlay -o lowerdir=${debianRoot(packages)},upperdir=upper,workdir=work overlay root
      cp -a root/var/lib lib
      echo ${name} >root/etc/hostname
      echo 127.0.0.1 localhost ${name} >root/etc/hosts
      for disk in ${disks.join(" ")}; do
        mkdir -p disks$disk
        mkfs.ext4 -q -m 0 -E lazy_journal_init disks$disk.img ${diskSize}
        mount -o loop,noinit_itable disks$disk.img disks$disk
      done`);
    await machine.start();
    return machine;
  }

  /**
   * The program and arguments that run a command of this machine, such as QEMU or a server, on the
   * bridge. The command keeps the process id that `spawn` reports, and the caller has to end it.
   */
  onBridge(program: string, args: readonly string[]): [string, string[]] {
    return ["nsenter", [`--target=${this.#pid}`, "--net", program, ...args]];
  }

  /** Moves this thread onto the bridge, with all sockets and programs that it makes from now on. */
  enterNetwork(): void {
    const setns = koffi.load(null).func("int setns(int file, int type)");
    const file = openSync(`/proc/${this.#pid}/ns/net`, "r");
    if (setns(file, 0) !== 0) throw new Error(`setns failed with errno ${koffi.errno()}`);
    closeSync(file);
  }

  /** The program and arguments that run a shell script in all of the lab's namespaces. */
  inside(script: string): [string, string[]] {
    return ["nsenter", [`--target=${this.#pid}`, "--net", "--mount", "--pid", "sh", "-ec", script]];
  }

  async prepare(script: string, timeoutMs = bootMsMax): Promise<void> {
    await outputOf(runProgram, ...this.inside(script), { timeoutMs });
  }
}

export interface MachineOptions {
  /** Folders at each of which an empty ext4 file system is mounted, such as "/srv/disk1". */
  readonly disks?: readonly string[];
  /** The size of each disk, as `mkfs.ext4` takes it. Disks are sparse. */
  readonly diskSize?: string;
  /** Further Debian packages. Each different list takes a minute, the first time. */
  readonly packages?: readonly string[];
}

export class Machine {
  readonly name: string;
  readonly address: string;
  readonly #lab: Lab;
  readonly #number: number;
  readonly #disks: readonly string[];
  #boot: { initPid: number; ended: Promise<unknown> } | null = null;

  constructor(lab: Lab, name: string, number: number, disks: readonly string[]) {
    this.name = name;
    this.address = `10.0.0.${number}`;
    this.#lab = lab;
    this.#number = number;
    this.#disks = disks;
  }

  /** The program and arguments that run a command as the machine's root, for `spawn`. */
  command(program: string, args: readonly string[]): [string, string[]] {
    if (this.#boot === null) throw new Error(`machine ${this.name} is off`);
    const enter = [`--target=${this.#boot.initPid}`, "--all", "--root", "--wd"];
    const environment = ["env", "-i", "PATH=/usr/sbin:/usr/bin", "HOME=/root", "LANG=C.UTF-8"];
    return ["nsenter", [...enter, ...environment, program, ...args]];
  }

  /** Runs a program as the machine's root. A failure is its exit code. */
  readonly run: RunProgram = (program, args, options) =>
    runProgram(...this.command(program, args), options);

  /** Runs a shell script that has to succeed, and returns its trimmed standard output. */
  async sh(script: string, options?: ProgramOptions): Promise<string> {
    const { exit, stdout, stderr } = await this.run("sh", ["-ec", script], options);
    if (exit === 0) return stdout.trim();
    throw new Error(`${this.name}# ${script}\n${stdout}${stderr}\nexit code ${exit}`);
  }

  /** Installs a Debian package, even an older one, and returns what apt printed. */
  install(file: string): Promise<string> {
    const name = `${this.name}-${basename(file)}`;
    copyFileSync(file, join(this.#lab.sharedFolder, name));
    const apt = "DEBIAN_FRONTEND=noninteractive apt-get install -y --allow-downgrades";
    return this.sh(`${apt} /mnt/lab/${name}`, { timeoutMs: bootMsMax });
  }

  /** Switches the machine on, and resolves when systemd has started all its units. */
  async start(): Promise<void> {
    const { name, address } = this;
    const { folder, sharedFolder, bridge } = this.#lab;
    const port = this.#port;
    const mac = `02:00:00:00:00:${this.#number.toString(16).padStart(2, "0")}`;
    await this.#lab.prepare(`
      ip netns add ${name}
      ip link add ${port} type veth peer name eth0 address ${mac} netns ${name}
      ip link set ${port} master ${bridge} up
      ip -n ${name} address add ${address}/24 dev eth0
      ip -n ${name} link set eth0 up
      ip -n ${name} link set lo up`);
    const binds = this.#disks.map((disk) => `--bind=${folder}/${name}/disks${disk}:${disk}`);
    // A brick takes an overlay for a container's, and would keep no keys on it.
    binds.push(`--bind=${folder}/${name}/lib:/var/lib`);
    const script = `
      cgroup=$(mktemp -d /sys/fs/cgroup/${basename(folder)}/${name}-XXXXXX)
      echo 0 >$cgroup/cgroup.procs
      SYSTEMD_NSPAWN_UNIFIED_HIERARCHY=1 exec systemd-nspawn --boot --quiet --keep-unit \
        --register=no --machine=${name} --directory=${folder}/${name}/root --console=passive \
        --link-journal=no --resolv-conf=off --timezone=off --bind-ro=${sharedFolder}:/mnt/lab \
        --network-namespace-path=/run/netns/${name} ${binds.join(" ")} \
        systemd.mask=console-getty.service systemd.mask=apt-daily.timer`;
    const container = spawn(...this.#lab.inside(script), {
      stdio: ["ignore", "ignore", "inherit"],
    });
    const ended = once(container, "exit");
    const deadlineMs = performance.now() + bootMsMax;
    while (container.exitCode === null && performance.now() < deadlineMs) {
      await sleep(pollEveryMs);
      const initPid = childOf(childOf(container.pid!));
      if (procFile(initPid, "comm") !== "systemd") continue;
      this.#boot = { initPid, ended };
      const wait = { timeoutMs: bootMsMax };
      const { stdout } = await this.run("systemctl", ["is-system-running", "--wait"], wait);
      if (/^(?:running|degraded)/.test(stdout)) return;
    }
    throw new Error(`machine ${name} did not boot`);
  }

  /** Stops all units in order, and resolves when the machine is off. */
  async shutDown(): Promise<void> {
    // The command may be killed by the shutdown that it starts.
    await this.run("systemctl", ["poweroff"]);
    await this.#off();
  }

  async reboot(): Promise<void> {
    await this.shutDown();
    await this.start();
  }

  /**
   * Ends all processes at once, and peers hear nothing of it. Unlike in a real power cut, unsynced
   * writes survive, because the kernel does.
   */
  async cutPower(): Promise<void> {
    await this.#lab.prepare(`ip link set ${this.#port} down`);
    process.kill(this.#boot!.initPid, "SIGKILL");
    await this.#off();
  }

  async #off(): Promise<void> {
    await this.#boot!.ended;
    this.#boot = null;
    await this.#lab.prepare(`ip link delete ${this.#port}; ip netns delete ${this.name}`);
  }

  /** The machine's port on the bridge. */
  get #port(): string {
    return `port${this.#number}`;
  }
}

/** The first child of a process, or 0 if it has none. */
function childOf(pid: number): number {
  return Number(procFile(pid, `task/${pid}/children`).split(" ")[0]);
}

/** Returns "" if the process has ended. */
function procFile(pid: number, name: string): string {
  try {
    return readFileSync(`/proc/${pid}/${name}`, "utf8").trim();
  } catch {
    return "";
  }
}
