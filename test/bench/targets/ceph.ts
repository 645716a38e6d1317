import { type ChildProcess, spawn } from "node:child_process";
import { randomUUID } from "node:crypto";
import { closeSync, mkdirSync, openSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { MiB } from "../../../brick/sizes.ts";
import { endProcess } from "../../harness/end-process-io.ts";
import { freePort } from "../../harness/free-port-io.ts";
import type { Machines } from "../../harness/real-cluster-io.ts";
import { runTool } from "../../harness/run-tool-io.ts";

/**
 * A Ceph cluster on this machine, from Debian's packages: one monitor, one manager and a BlueStore
 * OSD for each brick of END. Settings not named in `settings` keep their defaults.
 */

const programs = ["ceph-mon", "ceph-mgr", "ceph-osd", "ceph", "rbd"];
const packages = "ceph-mon ceph-mgr ceph-osd ceph-common fio";
const placementGroups = 128;
/** Ceph takes no smaller `osd memory target`. */
const memoryTargetBytesMin = 896 * MiB;
const settledMsMax = 120_000;
/** An error quotes this much from the end of a daemon's log. */
const logTailLength = 2000;

export interface CephOptions {
  folder: string;
  osds: number;
  copies: number;
  /** Capacity of each OSD. */
  capacityBytes: number;
  /** The memory budget of each OSD in bytes, or null for Ceph's default. */
  memory: number | null;
  /** Gives OSD k the machine k + 1 and the block device k. By default, OSDs use files, here. */
  hardware?: {
    readonly machines: Machines;
    readonly devices: readonly { readonly data: string; readonly database?: string }[];
  };
}

export class Ceph {
  readonly #folder: string;
  readonly #machines: Machines | undefined;
  readonly #daemons: ChildProcess[] = [];

  private constructor({ folder, hardware }: CephOptions) {
    this.#folder = folder;
    this.#machines = hardware?.machines;
  }

  /** Resolves when every placement group is active and clean. */
  static async start(options: CephOptions): Promise<Ceph> {
    const ceph = new Ceph(options);
    try {
      await ceph.#start(options);
    } catch (error) {
      await ceph.stop();
      throw error;
    }
    return ceph;
  }

  /** Path of the configuration file for clients. */
  get configuration(): string {
    return join(this.#folder, "ceph.conf");
  }

  get pids(): number[] {
    return this.#daemons.map((daemon) => daemon.pid!);
  }

  /** Creates a block device in the pool. */
  async createImage(name: string, sizeBytes: number): Promise<void> {
    await this.#run("rbd", ["create", name, "--size", `${sizeBytes}B`]);
  }

  /**
   * A replica refuses to read the object that its placement group wrote last, which in a small
   * image is nearly every one. So this writes another object to each group.
   */
  async letReplicasRead(): Promise<void> {
    const objects = ["-b", "4096", "-t", "64", "--max-objects", String(8 * placementGroups)];
    await this.#run("rados", ["-p", "rbd", "bench", "60", "write", ...objects, "--no-cleanup"]);
  }

  /** Kills the last OSD, and returns once the monitor knows. */
  async killLastOsd(): Promise<void> {
    await endProcess(this.#daemons.pop()!, "SIGKILL");
    await this.#run("ceph", ["osd", "down", String(this.#osdCount)]);
  }

  /** Gives up the killed OSD, so that the others rebuild its copies. */
  async giveUpKilledOsd(): Promise<void> {
    await this.#run("ceph", ["osd", "out", String(this.#osdCount)]);
  }

  async recoveredBytes(): Promise<number> {
    const ofEach = Array.from({ length: this.#osdCount }, async (_, osd) => {
      const dump = await this.#run("ceph", ["daemon", `osd.${osd}`, "perf", "dump", "osd"]);
      return JSON.parse(dump).osd.recovery_bytes as number;
    });
    return (await Promise.all(ofEach)).reduce((total, bytes) => total + bytes, 0);
  }

  /** How often the monitor has declared an OSD failed. */
  async failureCount(): Promise<number> {
    const log = await this.#run("ceph", ["log", "last", "10000"]);
    return log.match(/osd\.\d+ (failed \(|marked down)/g)?.length ?? 0;
  }

  get #osdCount(): number {
    return this.#daemons.filter(({ spawnargs }) => spawnargs.includes("ceph-osd")).length;
  }

  async stop(): Promise<void> {
    await Promise.all(this.#daemons.map((daemon) => endProcess(daemon, "SIGKILL")));
  }

  async #start(options: CephOptions): Promise<void> {
    const { folder, osds } = options;
    const id = randomUUID();
    const monitor = `v2:${this.#machines?.host(1) ?? "127.0.0.1"}:${await freePort()}`;
    mkdirSync(join(folder, "mon"), { recursive: true });
    mkdirSync(join(folder, "mgr"));
    writeFileSync(this.configuration, settings({ ...options, id, monitor }));
    // Run each program once, so that a missing one fails early and names the packages.
    await this.#run("fio", ["--enghelp=rbd"]);
    for (const program of programs) await this.#run(program, ["--version"]);
    const monitorMap = join(folder, "monmap");
    const mapArgs = ["--create", "--fsid", id, "--addv", "a", `[${monitor}]`, monitorMap];
    await this.#run("monmaptool", mapArgs);
    await this.#run("ceph-mon", ["-i", "a", "--mkfs", "--monmap", monitorMap]);
    this.#spawn("ceph-mon", "a");
    const manager = this.#spawn("ceph-mgr", "x");
    for (let osd = 0; osd < osds; osd += 1) {
      const name = String(osd);
      const osdId = randomUUID();
      mkdirSync(join(folder, `osd.${name}`));
      await this.#run("ceph", ["osd", "new", osdId, name]);
      await this.#run("ceph-osd", ["-i", name, "--mkfs", "--osd-uuid", osdId]);
      this.#spawn("ceph-osd", name, osd + 1);
    }
    // The balancer would move data in the middle of some job.
    await this.#run("ceph", ["config", "set", "mgr", "mgr/balancer/active", "false", "--force"]);
    await this.#run("ceph", ["osd", "pool", "create", "rbd", String(placementGroups)]);
    await this.#settled();
    await this.#run("rbd", ["pool", "init", "rbd"]);
    if (options.hardware === undefined) return;
    // The manager's timers are not slowed with the hardware, so its reports would weigh too much.
    this.#daemons.splice(this.#daemons.indexOf(manager), 1);
    await endProcess(manager, "SIGKILL");
  }

  async #settled(): Promise<void> {
    let states = "";
    for (const endMs = performance.now() + settledMsMax; performance.now() < endMs;) {
      states = await this.#run("ceph", ["pg", "stat"]);
      if (/^\d+ pgs: \d+ active\+clean;/.test(states)) return;
      const ended = this.#daemons.find(({ exitCode }) => exitCode !== null);
      if (ended !== undefined)
        throw new Error(`${ended.spawnargs.join(" ")}: ${this.#logOf(ended)}`);
      await sleep(500);
    }
    throw new Error(`Ceph's placement groups did not settle: ${states}`);
  }

  async #run(program: string, args: readonly string[]): Promise<string> {
    const words = ["monmaptool", "fio"].includes(program)
      ? args
      : ["-c", this.configuration, ...args];
    const { code, output } = await runTool(program, words).catch((error: Error) => {
      throw new Error(`${error.message}: apt-get install ${packages}, or measure without --ceph`);
    });
    if (code !== 0) throw new Error(`${program} ${words.join(" ")}: ${output}`);
    return output;
  }

  #spawn(program: string, id: string, machine = 1): ChildProcess {
    const log = openSync(join(this.#folder, `${program}-${id}.log`), "w");
    const prefix = this.#machines?.command(machine) ?? [];
    const [first, ...args] = [...prefix, program, "-c", this.configuration, "-i", id, "-f"];
    this.#daemons.push(spawn(first, args, { stdio: ["ignore", log, log] }));
    closeSync(log);
    return this.#daemons.at(-1)!;
  }

  #logOf({ spawnargs }: ChildProcess): string {
    const [program, , , , id] = spawnargs.slice(-6);
    return readFileSync(join(this.#folder, `${program}-${id}.log`), "utf8").slice(-logTailLength);
  }
}

function settings(of: CephOptions & { id: string; monitor: string }): string {
  const { folder, id, monitor, copies, capacityBytes, hardware } = of;
  const onFiles = {
    "bluestore block size": capacityBytes,
    // Force the SSD settings, because virtual disks report themselves as rotating.
    "bluestore debug enforce settings": "ssd",
  };
  // Real images are far larger than memory, so their data must not stay in the cache.
  const onDevices = { "bluestore default buffered read": false };
  const lines = {
    fsid: id,
    "mon host": monitor,
    "auth cluster required": "none",
    "auth service required": "none",
    "auth client required": "none",
    "run dir": folder,
    "crash dir": folder,
    "admin socket": `${folder}/$name.asok`,
    "log file": `${folder}/$name.log`,
    "mon data": `${folder}/mon`,
    "mgr data": `${folder}/mgr`,
    "osd data": `${folder}/osd.$id`,
    ...(hardware === undefined ? onFiles : onDevices),
    "osd pool default size": copies,
    "osd pool default min size": 1,
    "osd pool default pg autoscale mode": "off",
    // Copies go to different OSDs; by default they would need different machines.
    "osd crush chooseleaf type": 0,
    "mon allow pool size one": true,
    // Like END, answer a write only when every copy is durable.
    "rbd cache": false,
    ...memorySettings(of.memory),
  };
  const osds = (hardware?.devices ?? []).map((device, osd) =>
    section(`osd.${osd}`, {
      "bluestore block path": device.data,
      ...(device.database !== undefined && { "bluestore block db path": device.database }),
      "public addr": hardware!.machines.host(osd + 1),
      "crush location": `root=default host=machine${osd + 1}`,
    }),
  );
  return [section("global", lines), ...osds].join("");
}

function section(title: string, lines: Record<string, unknown>): string {
  const text = Object.entries(lines).map(([name, value]) => `${name} = ${value}\n`);
  return `[${title}]\n${text.join("")}`;
}

/** Below Ceph's minimum, the cache gets half of the budget. That is more than a brick's caches. */
function memorySettings(bytes: number | null): Record<string, number | boolean> {
  if (bytes === null) return {};
  if (bytes >= memoryTargetBytesMin) return { "osd memory target": bytes };
  return { "bluestore cache autotune": false, "bluestore cache size": Math.floor(bytes / 2) };
}
