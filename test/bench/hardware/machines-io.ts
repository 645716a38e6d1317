import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { cpus, tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { KiB, MiB } from "../../../brick/sizes.ts";
import { UsageError } from "../../../tools/endisk/command-line/options.ts";
import { Namespaces } from "../../failures/namespaces-io.ts";
import { cleanUp, killChildren, onCleanUp, runSync } from "./clean-up-io.ts";
import { disksOf, type Hardware } from "./hardware.ts";
import { buildDiskModel, ModelledDisk } from "./modelled-disk-io.ts";

/** Machines on one switch: network namespaces with shaped links, and modelled disks in each. */

const isolatedVariable = "END_BENCH_IS_ISOLATED";
/** A frame's preamble, checksum and gap take the wire too. */
const frameOverheadBytes = 24;
const queueBytes = { machine: 1500 * KiB, switch: 512 * KiB };
const quietChecksMax = 15;

/**
 * Starts this program anew with a network and mounts of its own. The machines then have no route
 * out, and the kernel removes their links when the bench ends.
 */
export function isolate(): void {
  if (process.getuid!() !== 0) throw new UsageError("modelled hardware needs root");
  if (process.env[isolatedVariable] === undefined) {
    const again = [process.execPath, ...process.execArgv, ...process.argv.slice(1)];
    const env = { ...process.env, [isolatedVariable]: "1" };
    process.execve!("/usr/bin/unshare", ["unshare", "--net", "--mount", ...again], env);
  }
  mkdirSync("/run/netns", { recursive: true });
  runSync("mount", "-t", "tmpfs", "tmpfs", "/run/netns");
  runSync("ip", "link", "set", "lo", "up");
}

export type Counts = ReturnType<ModelledMachines["counts"]>;

export class ModelledMachines {
  readonly network: Namespaces;
  readonly folder = mkdtempSync(join(tmpdir(), "endisk-hardware-"));
  /** In the order of `disksOf`. */
  readonly disks: ModelledDisk[] = [];
  /** This file exists once the hardware is slow. */
  readonly slowFile = join(this.folder, "slow");
  readonly #links: ReturnType<Namespaces["linkOf"]>[];

  /** Calls `use` with machines that run at the processor's speed, and removes them afterwards. */
  static async with(
    hardware: Hardware,
    diskBytes: number,
    use: (machines: ModelledMachines) => Promise<void>,
  ): Promise<void> {
    const network = await Namespaces.make(hardware.machines + 1);
    try {
      await use(new ModelledMachines(network, hardware, diskBytes));
    } finally {
      cleanUp();
      await network.dispose();
    }
  }

  private constructor(network: Namespaces, hardware: Hardware, diskBytes: number) {
    const { machines } = hardware;
    onCleanUp(() => rmSync(this.folder, { recursive: true, maxRetries: 10 }));
    this.network = network;
    this.#links = Array.from({ length: machines + 1 }, (_, at) => network.linkOf(at + 1));
    for (const [at, { namespace, inside }] of this.#links.entries()) {
      const ip = (...args: string[]) => runSync("ip", "-n", namespace, ...args);
      // Passing many packets as one saves the processor. The shaper still charges for each.
      ip("link", "set", inside, "gso_max_segs", "65535");
      // Machines get Debian's congestion control, whichever this one has.
      const [subnet] = ip("route").split(" ");
      ip(
        "route",
        "change",
        subnet!,
        "dev",
        inside,
        "src",
        network.host(at + 1),
        "congctl",
        "cubic",
      );
    }
    const model = buildDiskModel(this.folder);
    for (const [at, { kind }] of disksOf(hardware).entries()) {
      this.disks.push(new ModelledDisk(model, join(this.folder, `disk${at + 1}`), diskBytes, kind));
    }
  }

  /** Call this before programs start on the machines. Clean-up then kills them first. */
  expectPrograms(): void {
    onCleanUp(() => {
      killChildren(this.disks.map(({ pid }) => pid));
      for (const disk of this.disks) disk.setTiming("ssd", 0);
    });
  }

  slowDown(hardware: Hardware): void {
    const { linkMbit, slowdown } = hardware;
    for (const [at, { kind }] of disksOf(hardware).entries()) {
      this.disks[at]!.setTiming(kind, slowdown);
    }
    const bitsPerSecond = Math.round((1e6 * linkMbit) / slowdown);
    // An idle link saves up a millisecond of its rate, or three frames.
    const burstBytes = Math.max(4 * KiB, Math.round(bitsPerSecond / 8000));
    const shaper = (device: string, limitBytes: number) =>
      `qdisc replace dev ${device} root tbf rate ${bitsPerSecond}bit burst ${burstBytes}`
        .concat(` overhead ${frameOverheadBytes} limit ${limitBytes}`)
        .split(" ");
    for (const { namespace, inside, outside } of this.#links) {
      runSync("tc", "-n", namespace, ...shaper(inside, queueBytes.machine));
      runSync("tc", ...shaper(outside, queueBytes.switch));
    }
    writeFileSync(this.slowFile, "");
  }

  /** Waits a few seconds for links and disks to become nearly idle. */
  async settle(): Promise<void> {
    const movedBytes = () => {
      const { disks, sentBytes } = this.counts();
      return [...disks.map((disk) => disk.writtenBytes), ...sentBytes].reduce((a, b) => a + b);
    };
    for (let check = 0; check < quietChecksMax; check += 1) {
      const before = movedBytes();
      await sleep(1000);
      if (movedBytes() - before < MiB) return;
    }
  }

  counts() {
    const devices = readFileSync("/proc/net/dev", "latin1");
    // These are the switch's ports, which receive what the machines send.
    const ports = this.#links.map(({ outside }) =>
      new RegExp(`${outside}: *(.*)`).exec(devices)![1]!.split(/ +/).map(Number),
    );
    const times = cpus().map((cpu) => cpu.times);
    return {
      disks: this.disks.map((disk) => disk.counts()),
      sentBytes: ports.map((fields) => fields[0]!),
      receivedBytes: ports.map((fields) => fields[8]!),
      atMs: performance.now(),
      idleMs: times.reduce((sum, { idle }) => sum + idle, 0) / times.length,
    };
  }
}
