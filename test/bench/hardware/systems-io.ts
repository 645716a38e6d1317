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
import type { Hardware } from "./hardware.ts";
import type { ModelledMachines } from "./machines-io.ts";
import { scalingVariables } from "./scaling.ts";

/** END and Ceph on modelled machines, with one storage process on each disk. */

const brickMemory = "576MiB";
const osdMemoryBytes = 1 * GiB;
const dropCacheEveryMs = 250;
const scaledBrick = new URL("scaled-brick-io.ts", import.meta.url);

export interface SystemPlan {
  readonly hardware: Hardware;
  readonly capacityBytes: number;
  readonly volumeBytes: number;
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
  /** The metrics of each brick, as text. */
  scrape(): Promise<string[]>;
}

/** `program` is the `endisk` of any checkout. */
export async function startEnd(
  machines: ModelledMachines,
  { hardware, capacityBytes, volumeBytes, clients }: SystemPlan,
  program: string,
): Promise<System> {
  const { network, disks, slowFile } = machines;
  const command = (number: number) => [
    ...[...network.command(number), "env", `NODE_OPTIONS=--import=${scaledBrick}`],
    `${scalingVariables.factor}=${hardware.slowdown}`,
    `${scalingVariables.slowFile}=${slowFile}`,
    `ENDISK_BRICK_MACHINE=machine${number}`,
    `ENDISK_BRICK_MEMORY=${brickMemory}`,
  ];
  const volumes = volumeNames({ volumes: clients.length });
  const cluster = new RealCluster({
    program,
    bricks: disks.length,
    capacity: `${capacityBytes}B`,
    volumes: volumes.map((name) => `${name}:${volumeBytes}B:${hardware.copies}`),
    machines: { host: (number) => network.host(number), command },
  });
  const { folder } = cluster;
  onCleanUp(() => rmSync(folder, { recursive: true }));
  const bricks = disks.map((_, at) => at + 1);
  for (const number of bricks) disks[number - 1]!.mountNewExt4(cluster.brickFolder(number));
  machines.expectPrograms();
  await cluster.startSeparately();
  const logs = bricks.map((number) => join(cluster.brickFolder(number), "store/log"));
  const dropping = setInterval(() => logs.forEach(dropCachedFiles), dropCacheEveryMs);
  onCleanUp(() => clearInterval(dropping));
  return {
    clients: clients.map((machine, volume) => ({
      prefix: network.command(machine),
      urls: [cluster.url(bricks.includes(machine) ? machine : 1, volumeName(volume))],
    })),
    // The replicas of several volumes are spread only once their gateways are stable.
    ...(clients.length > 1 && { adapt: () => sleep(1.2 * defaultTiming.stableAfterMs) }),
    pids: bricks.map((number) => cluster.pid(number)),
    scrape: () => Promise.all(bricks.map((number) => cluster.metricsText(number))),
  };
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
  machines.expectPrograms();
  const ceph = await Ceph.start({
    folder: join(machines.folder, "ceph"),
    osds: disks.length,
    copies: hardware.copies,
    capacityBytes,
    memory: osdMemoryBytes,
    hardware: { machines: network, devices: disks.map(({ device }) => device) },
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
    ...(clients.every((machine) => machine <= disks.length) && { nearClients }),
    pids: ceph.pids,
    scrape: async () => [],
  };
}
