import { grainsPerShardRun, type VolumeRecord } from "../../../brick/cluster/cluster-state.ts";
import type { Prng } from "../../../brick/platform/prng.ts";
import { Calls } from "../../../brick/rpc/calls.ts";
import type { BrickNumber } from "../../../brick/sizes.ts";
import type { SimPlatform, SimWorld } from "../../sim/platform/sim-platform.ts";
import { FuzzGateway, type FuzzWorld, fuzzGrains } from "./map-fuzz-gateway.ts";
import { FuzzPastReader } from "./map-fuzz-past.ts";
import { pointsOf } from "./map-fuzz-volumes.ts";

export const gatewayBrick = 11;

/** The gateways of all volumes, past and present. They share a machine that is not a brick. */
export class FuzzGateways {
  readonly #fuzz: FuzzWorld;
  readonly #world: SimWorld;
  readonly #prng: Prng;
  readonly #platform: SimPlatform;
  readonly #calls: Calls;
  readonly #gateways: FuzzGateway[] = [];

  constructor(fuzz: FuzzWorld, world: SimWorld, bricks: readonly BrickNumber[], prng: Prng) {
    this.#fuzz = fuzz;
    this.#world = world;
    this.#prng = prng;
    this.#platform = world.platform(gatewayBrick);
    this.#platform.network.setBoot(1);
    this.#platform.network.setPeers(new Map(bricks.map((brick) => [brick, `sim:${brick}`])));
    this.#calls = new Calls(this.#platform);
    new FuzzPastReader(fuzz, this.#platform, this.#calls, prng.fork());
  }

  get areIdle(): boolean {
    return this.#gateways.every(({ idle, superseded }) => idle || superseded);
  }

  /**
   * Races a write against the entry that GC or a rewrite has just proposed for this grain. That
   * entry is in flight for about a millisecond, so random writes would hardly ever hit it.
   */
  race(shard: number, grain: number): void {
    // Skip grains that the fuzzer never writes. Large unmaps leave tombstones there too.
    if (grain % grainsPerShardRun >= fuzzGrains) return;
    if (!this.#prng.chance(this.#fuzz.dials.raceChance)) return;
    for (const gateway of this.#gateways) gateway.change(shard, grain);
  }

  stopIssuing(): void {
    for (const gateway of this.#gateways) gateway.issuing = false;
  }

  /** Starts a gateway for every volume, and soon stops those of deleted or rolled-back volumes. */
  serve(volumes: readonly VolumeRecord[]): void {
    for (const gateway of this.#gateways) {
      const isWritten = volumes.some(({ branch }) => branch === gateway.branch);
      if (gateway.superseded || isWritten) continue;
      gateway.superseded = true;
      this.#world.after(this.#prng.between(0, 300), () => gateway.stop());
    }
    for (const volume of volumes) {
      const isServed = this.#gateways.some(
        ({ branch, superseded }) => branch === volume.branch && !superseded,
      );
      if (!isServed) this.attach(volume);
    }
  }

  /** A new gateway takes the volume over. The old one may not know. */
  attach(volume: VolumeRecord): void {
    for (const gateway of this.#gateways) {
      if (gateway.branch === volume.branch) gateway.superseded = true;
    }
    const [epoch, points] = [this.#gateways.length + 1, pointsOf(volume)];
    const prng = this.#prng.fork();
    this.#gateways.push(
      new FuzzGateway(this.#fuzz, this.#platform, this.#calls, prng, epoch, points),
    );
    this.#fuzz.volumes.attach(volume, epoch);
  }
}
