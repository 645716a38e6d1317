import { type ChildProcess, spawn } from "node:child_process";
import { join } from "node:path";
import { runProgram } from "../../tools/linux/run-program-io.ts";
import { writeFile } from "../../tools/packaging/program-tree.ts";
import { debianRoot } from "../operators/debian-root-io.ts";
import { emulatorArgs } from "../operators/host-io.ts";
import type { Lab } from "../operators/machines-io.ts";
import { type ControlPlane, kubernetesProgram } from "./control-plane-io.ts";

/**
 * Nodes with a real kubelet, containerd and runc. A storage node is a container on this machine's
 * kernel, so bricks and controller run at full speed. A worker is an emulated virtual machine,
 * because the iSCSI initiator and the device mapper have no namespaces.
 *
 * No node applies the pods' resource limits, so that a container needs no cgroup controller.
 */

const nodePackages = [
  ...["containerd", "runc", "containernetworking-plugins"],
  ...["socat", "busybox-static", "sqlite3"],
];
const workerPackages = [
  ...nodePackages,
  ...["udev", "kmod", "open-iscsi", "multipath-tools", "linux-image-cloud-amd64", "tiny-initramfs"],
  "lvm2",
];
const scriptMsMax = 300_000;
/** How the shell of node-init.sh ends its answer if the script has succeeded. */
const success = "exit code 0\n";

/** An image with busybox and sqlite3, which sleeps. It is also the pods' sandbox. */
export const toolsImage = "localhost/tools:1";

const containerdConfig = `version = 2
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "${toolsImage}"
cni.bin_dir = "/usr/lib/cni"
disable_cgroup = true
disable_apparmor = true
restrict_oom_score_adj = true
stats_collect_period = 600
`;

const kubeletConfig = {
  apiVersion: "kubelet.config.k8s.io/v1beta1",
  kind: "KubeletConfiguration",
  authentication: { anonymous: { enabled: true }, webhook: { enabled: false } },
  authorization: { mode: "AlwaysAllow" },
  // Nothing answers there. Without an address, the kubelet warns of each pod.
  clusterDNS: ["10.96.0.10"],
  cgroupsPerQOS: false,
  enforceNodeAllocatable: [],
  failSwapOn: false,
  makeIPTablesUtilChains: false,
  oomScoreAdj: 0,
  // The images cannot be pulled again, and a container's disk and memory are not its own.
  imageGCHighThresholdPercent: 100,
  evictionHard: { "memory.available": "0%" },
  localStorageCapacityIsolation: false,
  // The kubelet notices that a claim has grown only when it syncs the pod.
  syncFrequency: "20s",
  crashLoopBackOff: { maxContainerRestartPeriod: "10s" },
  featureGates: { KubeletCrashLoopBackOffMax: true },
};

/** The kubelet would set these for the whole machine, so a container sees plain files instead. */
const kubeletSysctls = {
  "vm/overcommit_memory": 1,
  "vm/panic_on_oom": 0,
  "kernel/panic": 10,
  "kernel/panic_on_oops": 1,
  "kernel/keys/root_maxkeys": 1_000_000,
  "kernel/keys/root_maxbytes": 25_000_000,
};

/** The folder of the Debian root from which storage nodes start. */
export function nodeRoot(): string {
  return debianRoot(nodePackages);
}

export class Node {
  readonly name: string;
  readonly number: number;
  readonly address: string;
  readonly #shell: string;
  readonly #process: ChildProcess;

  /** Also writes the program `bin/NAME SCRIPT [INPUT_FILE]` into the lab's folder. */
  constructor(lab: Lab, name: string, number: number, process: ChildProcess) {
    this.name = name;
    this.number = number;
    this.address = `10.0.0.${number}`;
    this.#shell = join(lab.folder, "bin", name);
    this.#process = process;
    const netcat = lab.onBridge(`${nodeRoot()}/usr/bin/busybox`, ["nc", this.address, "2222"]);
    const request = '{ printf %s "$1" | base64 -w0; echo; [ -z "$2" ] || cat "$2"; }';
    writeFile(this.#shell, `#!/bin/sh\n${request} | ${netcat.flat().join(" ")}\n`, 0o755);
  }

  /** Runs a shell script as root, and returns its trimmed output. Throws if it fails. */
  async sh(script: string, { inputFile = "", timeoutMs = scriptMsMax } = {}): Promise<string> {
    const { stdout, stderr } = await runProgram(this.#shell, [script, inputFile], { timeoutMs });
    if (stdout.endsWith(success)) return stdout.slice(0, -success.length).trim();
    throw new Error(`${this.name}# ${script}\n${stdout}${stderr}`);
  }

  /** Ends a worker's virtual machine. A storage node ends with the lab. */
  cutPower(): void {
    this.#process.kill("SIGKILL");
  }

  /** Stops a worker's virtual machine between two instructions. */
  freeze(): void {
    this.#process.kill("SIGSTOP");
  }

  thaw(): void {
    this.#process.kill("SIGCONT");
  }
}

/** Starts nodes that have the same images. The first has the address 10.0.0.1, and so on. */
export class NodeFactory {
  readonly #lab: Lab;
  readonly #folder: string;
  #nodeCount = 0;
  #workerDisk: Promise<void> | undefined;

  private constructor(lab: Lab) {
    this.#lab = lab;
    this.#folder = join(lab.folder, "nodes");
  }

  /** The images in `archives` are unpacked once and at full speed, before any node starts. */
  static async open(lab: Lab, plane: ControlPlane, archives: readonly string[]) {
    const factory = new NodeFactory(lab);
    const folder = factory.#folder;
    writeFile(join(folder, "files/etc/containerd/config.toml"), containerdConfig);
    writeFile(join(folder, "files/etc/kubelet.json"), JSON.stringify(kubeletConfig));
    for (const [name, value] of Object.entries(kubeletSysctls)) {
      writeFile(join(folder, "sysctls", name), `${value}\n`);
    }
    await factory.#prepare(`
      echo 1 >/proc/sys/net/ipv4/ip_forward
      install -D ${kubernetesProgram("kubelet")} files/usr/bin/kubelet
      install ${import.meta.dirname}/node-init.sh files/init
      install ${plane.kubeconfig} files/etc/kubeconfig
      ${overlayScript("unpack", nodeRoot())}
      mkdir images
      mount --bind images unpack/root/mnt
      mount --rbind /dev unpack/root/dev
      mount -t proc proc unpack/root/proc
      echo 'disabled_plugins = ["io.containerd.grpc.v1.cri"]\nversion = 2' >unpack/root/config.toml
      chroot unpack/root containerd --config /config.toml --root /mnt >unpack/log 2>&1 &
      until [ -S unpack/root/run/containerd/containerd.sock ]; do kill -0 $!; sleep 0.1; done
      for archive in ${archives.join(" ")}; do
        chroot unpack/root ctr -n k8s.io images import - <$archive
      done
      kill $!; wait`);
    return factory;
  }

  /** Starts a new container. Its /srv/disk1 is an empty ext4, or the disk of a destroyed node. */
  async addStorageNode(name: string, diskOf?: Node): Promise<Node> {
    const number = ++this.#nodeCount;
    const id = containerId(number);
    const makeDisk = diskOf
      ? `mv ../${containerId(diskOf.number)}/disk1.img .`
      : "mkfs.ext4 -q -m 0 -E lazy_journal_init disk1.img 8G";
    await this.#prepare(`
      ${overlayScript(id, nodeRoot())}
      ip netns add ${id}
      ip link add ${id} type veth peer name eth0 netns ${id}
      ${this.#connectScript(id, number)}
      cd ${id}
      mkdir -p lib root/srv/disk1
      cp -al ../images lib/containerd
      find lib -maxdepth 3 -name '*.db' -exec sh -c 'cp $0 $0.own; mv $0.own $0' {} ';'
      ${makeDisk}`);
    const container = `
      mount --bind ../lib var/lib
      mount -o loop,noinit_itable ../disk1.img srv/disk1
      mount -t sysfs -o ro sysfs sys
      mount -t proc proc proc
      mount --bind proc/sys/net proc/sys/net
      mount --rbind proc/sys proc/sys
      mount -o remount,bind,ro proc/sys
      for name in ${Object.keys(kubeletSysctls).join(" ")}; do
        mount --bind ../../sysctls/$name proc/sys/$name
      done
      mount -t tmpfs tmpfs dev
      cp -a /dev/null /dev/zero /dev/full /dev/random /dev/urandom /dev/tty dev
      ln -s null dev/kmsg
      pivot_root . mnt
      umount -l /mnt
      exec env -i NODE=${name} NUMBER=${number} /init`;
    const script = `
      cgroup=/sys/fs/cgroup/$(basename ${this.#lab.folder})/${id}
      mkdir $cgroup; echo 0 >$cgroup/cgroup.procs
      cd ${this.#folder}/${id}/root
      exec nsenter --net=/run/netns/${id} unshare --mount --pid --fork --uts --ipc --cgroup \
        sh -ec '${container}' >../console 2>&1`;
    const process = spawn(...this.#lab.inside(script), { stdio: "ignore" });
    return new Node(this.#lab, name, number, process);
  }

  /** Kills all processes of a storage node at once, and takes it off the network. */
  async destroyStorageNode({ number }: Node, disk: "wiped" | "kept"): Promise<void> {
    const id = containerId(number);
    await this.#prepare(`
      ip link delete ${id}
      echo 1 >/sys/fs/cgroup/$(basename ${this.#lab.folder})/${id}/cgroup.kill
      while [ -n "$(losetup -j ${id}/disk1.img)" ]; do sleep 0.1; done
      ${disk === "wiped" ? `rm ${id}/disk1.img` : ""}`);
  }

  /** Starts a virtual machine with open-iscsi and multipath-tools. */
  async addWorker(name: string): Promise<Node> {
    const number = ++this.#nodeCount;
    const root = debianRoot(workerPackages);
    this.#workerDisk ??= this.#prepare(`
      ${overlayScript("worker", root)}
      mkdir -p worker/root/var/lib/containerd
      mount --bind images worker/root/var/lib/containerd
      mkfs.ext4 -q -O ^has_journal,^metadata_csum -d worker/root worker/disk.img 4G`);
    await this.#workerDisk;
    await this.#prepare(`
      mkdir ${name}
      ip tuntap add ${name} mode tap
      ${this.#connectScript(name, number)}`);
    const folder = join(this.#folder, name);
    const args = [
      ...emulatorArgs(
        { root, folder, memoryMiB: 2048 },
        `init=/init NODE=${name} NUMBER=${number}`,
      ),
      ...["-drive", `id=root,file=${this.#folder}/worker/disk.img,format=raw,if=none,snapshot=on`],
      ...["-device", "nvme,drive=root,serial=root"],
      ...["-netdev", `tap,id=lab,ifname=${name},script=no,downscript=no`],
      ...["-device", `virtio-net-pci,netdev=lab,romfile=,mac=02:00:00:00:00:0${number}`],
    ];
    // Linux shares the processor by sessions, and each pod of a storage node has its own.
    const qemu = spawn(...this.#lab.onBridge("setpriv", args), { stdio: "ignore", detached: true });
    return new Node(this.#lab, name, number, qemu);
  }

  #connectScript(device: string, number: number): string {
    return `
      ip link set ${device} master ${this.#lab.bridge} up
      ip route add 10.244.${number}.0/24 via 10.0.0.${number}`;
  }

  #prepare(script: string): Promise<void> {
    return this.#lab.prepare(`cd ${this.#folder}\n${script}`, scriptMsMax);
  }
}

/** A reinstalled node has the name of an earlier one, so its files go by its number. */
function containerId(number: number): string {
  return `container-${number}`;
}

/** Mounts the nodes' own files and `root` at NAME/root. */
function overlayScript(name: string, root: string): string {
  const layers = `lowerdir=files:${root},upperdir=${name}/upper,workdir=${name}/work`;
  return `
    mkdir -p ${name}/upper ${name}/work ${name}/root
    mount -t overlay -o ${layers} overlay ${name}/root`;
}
