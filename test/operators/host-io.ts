import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, globSync, readFileSync, rmSync } from "node:fs";
import { connect, type Socket } from "node:net";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import type { ProgramResult } from "../../tools/linux/run-program-io.ts";
import { debianRoot } from "./debian-root-io.ts";
import type { Lab } from "./machines-io.ts";

/**
 * A host on a lab's network: Debian with its own kernel, systemd, udev, open-iscsi and
 * multipath-tools, under QEMU. A container will not do, because the iSCSI initiator and the device
 * mapper have no namespaces. Commands reach it through QEMU's guest agent, not through the network.
 */

const packages = [
  ...["udev", "kmod", "open-iscsi", "multipath-tools", "qemu-guest-agent"],
  ...["e2fsprogs", "xfsprogs", "lvm2", "mdadm", "fdisk"],
  // The kernel needs no initrd for an NVMe disk, so it gets the tool that builds one fastest.
  ...["linux-image-cloud-amd64", "tiny-initramfs"],
];
/** Enough for a busy machine. QEMU emulates, because KVM is often missing or cannot be nested. */
const waitMsMax = 300_000;
const pollEveryMs = 100;
const pollEveryMsMax = 1500;

/** The folder of the host's Debian root. Its first build needs this machine's own network. */
export function hostRoot(more: readonly string[] = []): string {
  return debianRoot([...packages, ...more]);
}

/**
 * The arguments with which `setpriv` starts QEMU, without its devices. It boots the kernel of the
 * Debian `root` from the first NVMe disk, and writes the file `console` into `folder`.
 */
export function emulatorArgs(
  { root, folder, memoryMiB }: { root: string; folder: string; memoryMiB: number },
  ...moreKernelArgs: string[]
): string[] {
  const kernelArgs = [
    "root=/dev/nvme0n1 rw rootwait console=ttyS0 quiet panic=-1 mitigations=off",
    // With fixed addresses, QEMU reuses its translations, and programs start twice as fast. On a
    // busy machine, Linux would give up the TSC for a clock that is slow to emulate.
    "norandmaps tsc=reliable init_on_alloc=0",
    ...moreKernelArgs,
  ];
  return [
    // QEMU ends with this process, even if that is killed.
    ...["--pdeathsig", "KILL", "qemu-system-x86_64", "-nodefaults", "-display", "none"],
    ...["-machine", "q35,accel=tcg", "-cpu", "Nehalem", "-m", String(memoryMiB), "-no-reboot"],
    ...["-kernel", globSync(`${root}/boot/vmlinuz*`)[0]!, "-append", kernelArgs.join(" ")],
    ...["-serial", `file:${folder}/console`],
  ];
}

interface HostOptions {
  readonly name?: string;
  /** The last part of its address, from 100 on. */
  readonly number?: number;
  /** Further packages of Debian. */
  readonly packages?: readonly string[];
  readonly memoryMiB?: number;
}

export class Host {
  readonly name: string;
  readonly address: string;
  readonly #number: number;
  readonly #root: string;
  readonly #memoryMiB: number;
  readonly #lab: Lab;
  readonly #folder: string;
  #boot: { qemu: ChildProcess; agent: GuestAgent; ended: Promise<unknown> } | null = null;

  private constructor(
    lab: Lab,
    { name = "host", number = 100, packages, memoryMiB = 1024 }: HostOptions,
  ) {
    this.name = name;
    this.address = `10.0.0.${number}`;
    this.#number = number;
    this.#root = hostRoot(packages);
    this.#memoryMiB = memoryMiB;
    this.#lab = lab;
    this.#folder = join(lab.folder, name);
  }

  /** Boots a new host. The Debian packages `files` are installed before, which is far faster. */
  static async add(lab: Lab, files: readonly string[], options: HostOptions = {}): Promise<Host> {
    const host = new Host(lab, options);
    await lab.prepare(`
      mkdir ${host.#folder}; cd ${host.#folder}; mkdir upper work root
      mount -t overlay -o lowerdir=${host.#root},upperdir=upper,workdir=work overlay root
      echo ${host.name} >root/etc/hostname
      printf '[Match]\\nType=ether\\n[Network]\\nAddress=${host.address}/24\\nLinkLocalAddressing=no\\n' \
        >root/etc/systemd/network/lab.network
      systemctl --quiet --root=root enable systemd-networkd
      systemctl --quiet --root=root mask timers.target getty.target e2scrub_reap.service \
        systemd-logind.service ldconfig.service systemd-journal-catalog-update.service
      cp ${files.join(" ")} root/
      unshare --mount sh -ec 'mount --rbind /dev root/dev; mount -t proc proc root/proc
        DEBIAN_FRONTEND=noninteractive chroot root sh -c "apt-get install -y /*.deb"'
      rm root/*.deb
      mkfs.ext4 -q -E lazy_journal_init -d root disk.img 2G
      umount root
      ip tuntap add dev ${host.name} mode tap
      ip link set dev ${host.name} master ${lab.bridge} up`);
    await host.start();
    return host;
  }

  /** Switches the host on, and resolves when it takes commands. Units may still be starting. */
  async start(): Promise<void> {
    const socket = join(this.#folder, "agent");
    const consoleFile = join(this.#folder, "console");
    for (const file of [socket, consoleFile]) rmSync(file, { force: true });
    const args = [
      ...emulatorArgs({ root: this.#root, folder: this.#folder, memoryMiB: this.#memoryMiB }),
      ...["-drive", `id=root,file=${this.#folder}/disk.img,format=raw,if=none,cache=unsafe`],
      ...["-device", "nvme,drive=root,serial=root"],
      ...["-netdev", `tap,id=lab,ifname=${this.name},script=no,downscript=no`],
      ...[
        "-device",
        `virtio-net-pci,netdev=lab,romfile=,mac=02:00:00:00:01:${this.#number.toString(16)}`,
      ],
      ...["-chardev", `socket,id=agent,path=${socket},server=on,wait=off`],
      ...["-device", "virtio-serial"],
      ...["-device", "virtserialport,chardev=agent,name=org.qemu.guest_agent.0"],
    ];
    const qemu = spawn(...this.#lab.onBridge("setpriv", args), {
      stdio: ["ignore", "ignore", "inherit"],
    });
    const ended = once(qemu, "exit");
    // The socket's file appears before QEMU listens on it, and the console's file afterwards.
    while (!existsSync(consoleFile)) {
      const end = qemu.exitCode ?? qemu.signalCode;
      if (end !== null) throw new Error(`${this.name}: QEMU ended at its start, with ${end}`);
      await sleep(pollEveryMs);
    }
    this.#boot = { qemu, ended, agent: new GuestAgent(connect(socket)) };
    await this.sh("true");
  }

  /** Runs a shell script as root. A failure is its exit code. */
  async run(script: string, input = ""): Promise<ProgramResult> {
    const { agent } = this.#boot!;
    const work = async () => {
      const arg = ["-ec", script];
      const options = { "input-data": btoa(input), "capture-output": true };
      const started = await agent.call("guest-exec", { path: "/bin/sh", arg, ...options });
      // The agent logs each call, which takes much of the emulated processor.
      for (let polls = 1; ; await sleep(Math.min(pollEveryMs * polls++, pollEveryMsMax))) {
        const status = await agent.call("guest-exec-status", started);
        if (!status.exited) continue;
        const text = (name: string) => Buffer.from(String(status[name] ?? ""), "base64").toString();
        const exit = (status.exitcode as number | undefined) ?? null;
        return { exit, stdout: text("out-data"), stderr: text("err-data") };
      }
    };
    return this.#inTime(`${this.name}# ${script}`, work());
  }

  /** Runs a shell script that has to succeed, and returns its trimmed standard output. */
  async sh(script: string, input?: string): Promise<string> {
    const { exit, stdout, stderr } = await this.run(script, input);
    if (exit === 0) return stdout.trim();
    throw new Error(`${this.name}# ${script}\n${stdout}${stderr}\nexit code ${exit}`);
  }

  /** Stops all units in order, and resolves when the host is off. */
  async shutDown(): Promise<void> {
    const { agent, ended } = this.#boot!;
    // The agent may be stopped before it answers.
    agent.call("guest-exec", { path: "systemctl", arg: ["poweroff"] }).catch(() => {});
    await this.#inTime("the host's shutdown", ended);
  }

  /** Stops or resumes the whole machine, which notices nothing of it. */
  setFrozen(isFrozen: boolean): void {
    this.#boot!.qemu.kill(isFrozen ? "SIGSTOP" : "SIGCONT");
  }

  async cutPower(): Promise<void> {
    this.#boot?.qemu.kill("SIGKILL");
    await this.#boot?.ended;
  }

  async #inTime<Value>(what: string, work: Promise<Value>): Promise<Value> {
    const late = sleep(waitMsMax, undefined, { ref: false }).then(() => {
      throw new Error(`it took over ${waitMsMax / 1000} s`);
    });
    return Promise.race([work, late]).catch((error: Error) => {
      const shown = readFileSync(join(this.#folder, "console"), "utf8").slice(-4000);
      throw new Error(`${what}: ${error.message}\n${shown}`);
    });
  }
}

type AgentReply = Record<string, unknown>;

/** QEMU's guest agent answers each line of JSON with another, in order. */
class GuestAgent {
  readonly #socket: Socket;
  readonly #waiting: PromiseWithResolvers<AgentReply>[] = [];

  constructor(socket: Socket) {
    this.#socket = socket;
    const lines = createInterface({ input: socket }).on("error", () => {});
    lines.on("line", (line) => {
      const { return: value, error } = JSON.parse(line);
      const call = this.#waiting.shift();
      if (error === undefined) call?.resolve(value);
      else call?.reject(new Error(error.desc));
    });
    socket.on("close", () => {
      for (const call of this.#waiting.splice(0)) call.reject(new Error("the host is off"));
    });
  }

  call(execute: string, args: object): Promise<AgentReply> {
    if (this.#socket.destroyed) return Promise.reject(new Error("the host is off"));
    const call = Promise.withResolvers<AgentReply>();
    this.#waiting.push(call);
    this.#socket.write(`${JSON.stringify({ execute, arguments: args })}\n`);
    return call.promise;
  }
}
