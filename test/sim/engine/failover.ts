import { brickOf, isReachable } from "../../../brick/cluster/cluster-state.ts";
import type { Prng } from "../../../brick/platform/prng.ts";
import type { BrickNumber } from "../../../brick/sizes.ts";
import { sectorBytes } from "../../../brick/sizes.ts";
import { unconfirmedMsMax } from "../../../brick/volume/forward/forward-service.ts";
import { VolumeTask } from "../../../brick/volume/volume.ts";
import { choosePortal, patiently, pause, type Scene } from "./scene.ts";

/**
 * An initiator with two paths. Its write through one portal hangs in the network. The portal is
 * declared down, or the initiator resets its connection; then it writes again through another
 * portal. The old command, once delivered, must not overwrite the new one.
 */
const downWithinMs = 10_000;
/** Within this time a gateway learns the new cluster state, or its lease expires. */
const knownAfterMs = 2_500;
/** After a connection reset, a delayed write can apply for this long (5% for clock drift). */
const resetHoldsAfterMs = 1.05 * unconfirmedMsMax;
const hangShare = 0.15;

export class Failover {
  failovers = 0;
  readonly #scene: Scene;
  readonly #volumeName: string;
  readonly #sector: number;
  #tag = 0;
  /** The sector's content; null while it is uncertain. */
  #expected: number | null = 0;

  constructor(scene: Scene, volumeName: string, sector: number) {
    this.#scene = scene;
    this.#volumeName = volumeName;
    this.#sector = sector;
  }

  async act(prng: Prng): Promise<void> {
    await this.#checkSector(prng);
    const { cluster } = this.#scene;
    const allRun = cluster.nodes.size === cluster.bricks.length && cluster.bricks.length > 2;
    if (!prng.chance(hangShare) || !allRun) return;
    const holder = cluster.volumeHolder(this.#volumeName);
    const portal = prng.pick(cluster.bricks.filter((brick) => brick !== holder));
    const volume = cluster.volumeAt(portal, this.#volumeName);
    if (holder === undefined || volume === undefined) return;
    // Ordering is not guaranteed for a command sent to a portal that is already declared down.
    if (this.#isDown(portal)) return;
    const resets = prng.chance(0.5);
    const receivers = resets ? [holder] : cluster.bricks.filter((brick) => brick !== portal);
    this.#clog(portal, receivers, true);
    this.#expected = null;
    let isReset = false;
    const task = new VolumeTask(null, 0, { isClosedByHost: () => isReset });
    volume.write(this.#offset, [this.#next()], task);
    isReset = resets;
    if (resets || (await this.#isSetDown(portal))) {
      await pause(this.#scene, resets ? resetHoldsAfterMs : knownAfterMs);
      await this.#writeElsewhere(prng, portal);
    }
    this.#clog(portal, receivers, false);
    await pause(this.#scene, 1000);
    await this.#checkSector(prng);
  }

  async #writeElsewhere(prng: Prng, hanging: BrickNumber): Promise<void> {
    const place = choosePortal(this.#scene, prng, this.#volumeName);
    if (place === null || place.brick === hanging) return;
    const write = place.volume.write(this.#offset, [this.#next()]);
    const tag = this.#tag;
    const result = await patiently(this.#scene, place.brick, write);
    if (!result?.ok) return;
    this.failovers += 1;
    this.#expected = tag;
  }

  async #checkSector(prng: Prng): Promise<void> {
    const place = choosePortal(this.#scene, prng, this.#volumeName);
    if (place === null) return;
    const found = await patiently(
      this.#scene,
      place.brick,
      place.volume.read(this.#offset, sectorBytes),
    );
    if (!found?.ok) return;
    const tag = Buffer.concat(found.buffers).readUInt32BE(0);
    if (this.#expected === null || tag === this.#expected) return;
    const what = `write ${tag} landed on top of ${this.#expected}`;
    this.#scene.violation(`${what}, which its initiator made after it had given it up`);
  }

  async #isSetDown(brick: BrickNumber): Promise<boolean> {
    const { cluster } = this.#scene;
    const untilMs = cluster.world.clock.nowMs + downWithinMs;
    while (cluster.world.clock.nowMs < untilMs) {
      if (this.#isDown(brick)) return true;
      await pause(this.#scene, 100);
    }
    return false;
  }

  #isDown(brick: BrickNumber): boolean {
    const state = this.#scene.cluster.anyNode()?.control.state();
    return state !== undefined && !isReachable(brickOf(state, brick));
  }

  /** Starts or stops delaying all messages from the brick to `receivers`. */
  #clog(brick: BrickNumber, receivers: readonly BrickNumber[], clogged: boolean): void {
    const { network } = this.#scene.cluster.world;
    for (const receiver of receivers) network.set(brick, receiver, { clogged });
  }

  get #offset(): number {
    return this.#sector * sectorBytes;
  }

  #next(): Buffer {
    this.#tag += 1;
    const bytes = Buffer.alloc(sectorBytes);
    bytes.writeUInt32BE(this.#tag);
    return bytes;
  }
}
