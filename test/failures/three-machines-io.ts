import { join } from "node:path";
import { grainsPerShardRun } from "../../brick/cluster/cluster-state.ts";
import { grainBytes, MiB } from "../../brick/sizes.ts";
import { VerifiedLoad } from "../harness/load/verified-load-io.ts";
import { RealCluster, targetOf } from "../harness/real-cluster-io.ts";
import { run } from "../harness/run-tool-io.ts";
import { LoopDisk } from "./loop-disk-io.ts";
import { Namespaces } from "./namespaces-io.ts";
import { SickDisks } from "./sick-disks-io.ts";

/**
 * Three machines that can fail in every way. Each has one brick with default settings, a network
 * namespace and a file system of its own. The bricks are half full, and all data were overwritten.
 * Two hosts write and check one volume each.
 */

export const numbers = [1, 2, 3];
export const witnessNumber = 3;
/** Jumbo frames, so that a path can have a smaller MTU and still carry handshakes. */
export const mtu = 9000;
export const volumes = ["near", "far"] as const;

const capacityBytes = 512 * MiB;
const fileSystemBytes = 2 * capacityBytes;
const commandsPerSecond = 50;

export class ThreeMachines {
  readonly cluster: RealCluster;
  readonly network: Namespaces;
  readonly sickDisks: SickDisks;
  readonly hasWitness: boolean;
  /** The bricks that store data. */
  readonly dataBricks: readonly number[];
  /** The host of each of `volumes`. */
  readonly hosts: readonly VerifiedLoad[];
  readonly #disks = new Map<number, LoopDisk>();

  static async make(hasWitness: boolean, seed: number): Promise<ThreeMachines> {
    const network = await Namespaces.make(numbers.length, { subnet: hasWitness ? 2 : 1, mtu });
    return new ThreeMachines(network, await SickDisks.make(), hasWitness, seed);
  }

  private constructor(
    network: Namespaces,
    sickDisks: SickDisks,
    hasWitness: boolean,
    seed: number,
  ) {
    this.network = network;
    this.sickDisks = sickDisks;
    this.hasWitness = hasWitness;
    this.dataBricks = numbers.filter((number) => !hasWitness || number !== witnessNumber);
    this.cluster = new RealCluster({
      bricks: numbers.length,
      capacity: `${capacityBytes / MiB}MiB`,
      // A volume that wants a copy on every machine must not keep a sick one in use.
      volumes: [...volumes.map((name) => `${name}:1TiB:2`), ...(hasWitness ? [] : ["wide:1GiB:3"])],
      ...(hasWitness && { witness: witnessNumber }),
      machines: {
        host: (number) => network.host(number),
        command: (number) => [
          ...network.command(number),
          ...sickDisks.command(number),
          `ENDISK_BRICK_MACHINE=machine-${number}`,
        ],
      },
    });
    const dataBytes = (this.dataBricks.length * capacityBytes) / 2 / 2;
    this.hosts = volumes.map(
      (name, at) =>
        new VerifiedLoad({
          portals: [],
          target: targetOf(name),
          areaBytes: dataBytes / volumes.length,
          strideBytes: grainsPerShardRun * grainBytes,
          depth: 8,
          commandsPerSecond,
          repeatsBusy: true,
          seed: seed + at,
        }),
    );
  }

  async start(): Promise<void> {
    for (const number of numbers) {
      const folder = this.cluster.brickFolder(number);
      this.#disks.set(number, await LoopDisk.make(this.image(number), folder, fileSystemBytes));
    }
    await this.cluster.startSeparately();
    for (const [at, host] of this.hosts.entries()) {
      // Each gateway keeps a copy, so the writes go through all bricks to fill them evenly.
      for (const number of [this.dataBricks[at]!, this.dataBricks.at(at - 1)!]) {
        await this.cluster.waitFor("a move", () => this.cluster.moveGateway(volumes[at]!, number));
        host.usePortals([this.cluster.portal(number)], { drop: true });
        await host.fill();
      }
    }
  }

  disk(number: number): LoopDisk {
    return this.#disks.get(number)!;
  }

  /** The file that holds the brick's file system. */
  image(number: number): string {
    return join(this.cluster.folder, `disk-${number}.img`);
  }

  async kill(number: number): Promise<void> {
    this.cluster.kill(number);
    await this.cluster.waitGone(number);
  }

  async shutDown(number: number): Promise<void> {
    this.cluster.signal(number, "SIGTERM");
    await this.cluster.waitGone(number);
  }

  /** The machines fall silent, and their disks lose what was not flushed. */
  async cutPower(...bricks: readonly number[]): Promise<void> {
    for (const number of bricks) this.cluster.signal(number, "SIGSTOP");
    for (const number of bricks) await this.network.cut(number);
    for (const number of bricks) {
      await this.disk(number).turnReadOnly();
      await this.kill(number);
      await this.disk(number).mend();
    }
  }

  /** Does something with the image of a stopped brick's file system. */
  async whileUnmounted(number: number, program: string, ...args: readonly string[]) {
    await run("umount", this.cluster.brickFolder(number));
    await run(program, ...args);
    await this.disk(number).mount();
  }

  async dispose(): Promise<void> {
    await this.network.heal();
    for (const number of numbers) {
      this.sickDisks.delayWrites(number, 0);
      if (this.cluster.isRunning(number)) await this.kill(number);
    }
    await Promise.all(this.hosts.map((host) => host.stop()));
    await this.cluster.stop();
    for (const disk of this.#disks.values()) await disk.dispose();
    await this.cluster.dispose();
    await this.network.dispose();
    this.sickDisks.dispose();
  }
}
