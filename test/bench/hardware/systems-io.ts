import { closeSync, openSync, readdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { dropCache } from "../../../brick/platform/linux/c-library-io.ts";
import { GiB } from "../../../brick/sizes.ts";
import { defaultTiming } from "../../../control/membership/membership.ts";
import { RealCluster } from "../../harness/real-cluster-io.ts";
import { Ceph } from "../targets/ceph.ts";
import { volumeName, volumeNames } from "../targets/cluster-target.ts";
import { onCleanUp } from "./clean-up-io.ts";
import { disksOf, type Hardware } from "./hardware.ts";
import type { ModelledMachines } from "./machines-io.ts";
import { scalingVariables } from "./scaling.ts";

/** END and Ceph on modelled machines, with a brick on each disk and an OSD on each machine. */

const brickMemory = "576MiB";
const osdMemoryBytes = 1 * GiB;
const dropCacheEveryMs = 250;
/** Each of these takes a brick out of service, or out of the writes. */
const failoverEvents =
  "brick_down brick_starved disk_hung disk_slow link_broken network_faulty".split(" ");
const scaledBrick = new URL("scaled-brick-io.ts", import.meta.url);

export interface SystemPlan {
  readonly hardware: Hardware;
  readonly capacityBytes: number;
  readonly smallCapacityBytes: number;
  readonly volumeBytes: number;
  /** The device class that END's volumes prefer. */
  readonly deviceClass: string | null;
  /** The machine of each volume's client. */
  readonly clients: readonly number[];
}

/** What `runFio` needs to reach one volume from its client's machine. */
export interface Client {
  readonly prefix: readonly string[];
  readonly urls: readonly string[];
  readonly cephConfiguration?: string;
}

export interface System {
  readonly clients: readonly Client[];
  /** Ceph's clients, set to read from the nearest copy. Call it after the volumes are written. */
  nearClients?(): Promise<Client[]>;
  /** Waits until the system has adapted to its clients, as it has long before a disk is used. */
  adapt?(): Promise<void>;
  readonly pids: readonly number[];
  /** Each series of END's metrics, summed over the bricks. */
  metrics(): Promise<Map<string, number>>;
  /** A count that grows whenever the system treats one of its parts as failed. */
  failovers(): Promise<number>;
  /** Kills the processes of the last machine, and returns once the system has noticed. */
  killLastMachine(): Promise<void>;
  /** Declares the killed machine lost, which starts the rebuild. */
  giveUpKilledMachine(): Promise<void>;
  rebuiltBytes(): Promise<number>;
}

/** `program` is the `endisk` of any checkout. */
export async function startEnd(
  machines: ModelledMachines,
  { hardware, capacityBytes, smallCapacityBytes, volumeBytes, deviceClass, clients }: SystemPlan,
  program: string,
): Promise<System> {
  const { network, disks, slowFile } = machines;
  const places = disksOf(hardware);
  const machineOf = (number: number) => places[number - 1]!.machine;
  const command = (number: number) => [
    ...[...network.command(machineOf(number)), "env", `NODE_OPTIONS=--import=${scaledBrick}`],
    `${scalingVariables.factor}=${hardware.slowdown}`,
    `${scalingVariables.slowFile}=${slowFile}`,
    `ENDISK_BRICK_MACHINE=machine${machineOf(number)}`,
    `ENDISK_BRICK_MEMORY=${brickMemory}`,
  ];
  const cluster = new RealCluster({
    program,
    bricks: disks.length,
    // The kernel cannot tell that a loop device spins.
    newBrickArgs: (number) => [
      ...["--capacity", `${places[number - 1]!.isSmall ? smallCapacityBytes : capacityBytes}B`],
      ...["--device-class", places[number - 1]!.kind === "hdd" ? "hdd" : "ssd"],
    ],
    volumes: [],
    machines: { host: (number) => network.host(machineOf(number)), command },
  });
  const { folder } = cluster;
  onCleanUp(() => rmSync(folder, { recursive: true }));
  const bricks = disks.map((_, at) => at + 1);
  for (const number of bricks) disks[number - 1]!.mountNewExt4(cluster.brickFolder(number));
  machines.expectPrograms();
  await cluster.startSeparately();
  for (const name of volumeNames({ volumes: clients.length })) {
    const args = ["--size", `${volumeBytes}B`, "--copies", String(hardware.copies)];
    if (deviceClass !== null) args.push("--device-class", deviceClass);
    await cluster.endisk("volume", "create", name, ...args);
    await cluster.endisk("volume", "allow", name, "--no-auth");
  }
  await cluster.waitFullyReplicated();
  const logs = bricks.map((number) => join(cluster.brickFolder(number), "store/log"));
  const dropping = setInterval(() => logs.forEach(dropCachedFiles), dropCacheEveryMs);
  onCleanUp(() => clearInterval(dropping));
  const last = bricks.filter((number) => machineOf(number) === hardware.machines);
  let running = bricks;
  // fio would wait for a dead brick until its timeout.
  const watching = setInterval(() => {
    const dead = running.find((number) => !cluster.isRunning(number));
    if (dead === undefined) return;
    throw new Error(`brick ${dead} has ended:\n${cluster.lines.slice(-40).join("\n")}`);
  }, 1000);
  onCleanUp(() => clearInterval(watching));
  return {
    clients: clients.map((machine, volume) => ({
      prefix: network.command(machine),
      urls: [cluster.url(bricks.find((it) => machineOf(it) === machine) ?? 1, volumeName(volume))],
    })),
    // The replicas of several volumes are spread only once their gateways are stable.
    ...(new Set(clients).size > 1 && { adapt: () => sleep(1.2 * defaultTiming.stableAfterMs) }),
    get pids() {
      return running.map((number) => cluster.pid(number));
    },
    metrics: async () => totalsOf(await Promise.all(running.map((it) => cluster.metricsText(it)))),
    failovers: async () => {
      const { items } = await cluster.callApi("GET /v1/events", { internal: true });
      const failures = items.filter(({ kind }) => failoverEvents.includes(kind));
      return failures.reduce((total, { count }) => total + count, 0);
    },
    killLastMachine: async () => {
      for (const number of last) cluster.kill(number);
      running = bricks.filter((number) => !last.includes(number));
      cluster.askedBricks = running;
      const isDown = async () => (await cluster.metric(1, "endisk_bricks_down")) === last.length;
      await cluster.waitFor("the last machine down", isDown);
    },
    giveUpKilledMachine: async () => {
      for (const number of last) await cluster.endisk("brick", "remove", String(number), "--lost");
    },
    rebuiltBytes: () => cluster.total("endisk_repair_bytes_total", running),
  };
}

function totalsOf(scrapes: readonly string[]): Map<string, number> {
  const totals = new Map<string, number>();
  for (const [, name, value] of scrapes.join("\n").matchAll(/^(endisk_.*) (\S+)$/gm)) {
    totals.set(name!, (totals.get(name!) ?? 0) + Number(value));
  }
  return totals;
}

/** Real volumes are far larger than memory, so their data must not stay in the page cache. */
function dropCachedFiles(folder: string): void {
  for (const name of readdirSync(folder)) {
    try {
      const file = openSync(join(folder, name), "r");
      dropCache(file);
      closeSync(file);
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== "ENOENT") throw error;
    }
  }
}

export async function startCeph(
  machines: ModelledMachines,
  { hardware, capacityBytes, volumeBytes, clients }: SystemPlan,
): Promise<System> {
  const { network, disks } = machines;
  const devices = disksOf(hardware).flatMap(({ isSmall }, at, places) => {
    const database = places[at - 1]?.isSmall ? { database: disks[at - 1]!.device } : {};
    return isSmall ? [] : [{ data: disks[at]!.device, ...database }];
  });
  machines.expectPrograms();
  const ceph = await Ceph.start({
    folder: join(machines.folder, "ceph"),
    osds: devices.length,
    copies: hardware.copies,
    capacityBytes,
    memory: osdMemoryBytes,
    hardware: { machines: network, devices },
  });
  for (const name of volumeNames({ volumes: clients.length })) {
    await ceph.createImage(name, volumeBytes);
  }
  const clientsWith = (argsAt: (machine: number) => string) =>
    clients.map((machine, volume) => ({
      prefix: [...network.command(machine), "env", `CEPH_ARGS=${argsAt(machine)}`],
      urls: [volumeName(volume)],
      cephConfiguration: ceph.configuration,
    }));
  const nearClients = async () => {
    await ceph.letReplicasRead();
    const policy = "--rbd_read_from_replica_policy=localize";
    return clientsWith((machine) => `${policy} --crush_location=host=machine${machine}`);
  };
  return {
    clients: clientsWith(() => ""),
    ...(clients.every((machine) => machine <= hardware.machines) && { nearClients }),
    get pids() {
      return ceph.pids;
    },
    metrics: async () => new Map(),
    failovers: () => ceph.failureCount(),
    killLastMachine: () => ceph.killLastOsd(),
    giveUpKilledMachine: () => ceph.giveUpKilledOsd(),
    rebuiltBytes: () => ceph.recoveredBytes(),
  };
}
