import { brickOf, type ClusterState, isReachable } from "../../../brick/cluster/cluster-state.ts";
import { uncarriedVolumes } from "../../../brick/cluster/volume-codes.ts";
import type { Prng } from "../../../brick/platform/prng.ts";
import { type BrickNumber, MiB, sectorBytes } from "../../../brick/sizes.ts";
import type { Command } from "../../../control/state/commands.ts";
import { lackOfCopies, shortOfCopies } from "./copies.ts";
import type { FaultAtlas } from "./fault-atlas.ts";
import { type FaultDials, never } from "./fault-dials.ts";
import { patiently, pause, rest, type Scene, sitOutCalm } from "./scene.ts";

const askAgainMs = 500;
/** How often the simulator checks that the cluster is healthy before the next change. */
const orderMs = 1_000;
const growBytesMax = 16;

export interface TurnoverCounts {
  lost: number;
  /** The number of times that several bricks of one machine were lost together. */
  lostMachines: number;
  drained: number;
  joined: number;
  grown: number;
}

/**
 * An operator changes a running cluster: declares a brick or a machine lost, drains and removes a
 * brick, adds one, or grows a volume. Bricks change one at a time, and only while all data is fully
 * replicated, since END does not promise to survive a second loss before then.
 */
export class Turnover {
  readonly counts: TurnoverCounts = { lost: 0, lostMachines: 0, drained: 0, joined: 0, grown: 0 };
  readonly #scene: Scene;
  readonly #dials: FaultDials;
  readonly #atlas: FaultAtlas;
  readonly #volumeName: string;
  /** True while a brick is being declared lost, drained or added. */
  isInFlight = false;
  /** The volume's size after the last acknowledged resize. */
  #sizeBytes: number;

  constructor(scene: Scene, dials: FaultDials, atlas: FaultAtlas, volumeName: string) {
    this.#scene = scene;
    this.#dials = dials;
    this.#atlas = atlas;
    this.#volumeName = volumeName;
    this.#sizeBytes = scene.cluster.options.volumeBytes;
  }

  /** Both promises settle once the faults have ended and all changes are complete. */
  run(prng: Prng): Promise<void>[] {
    const { turnoverEveryMs, growEveryMs } = this.#dials;
    const growth = prng.fork();
    return [
      this.#repeat(prng, turnoverEveryMs, () => this.#change(prng)),
      this.#repeat(growth, growEveryMs, () => this.#grow(growth)),
    ];
  }

  /** Checks at the end of the run that every acknowledged change is still in effect. */
  check(): string | null {
    const state = this.#state;
    for (const brick of this.#scene.cluster.gone.keys()) {
      const status = brickOf(state, brick)?.status;
      if (status !== "removed" && status !== "failed") return `brick ${brick} is ${status}`;
    }
    for (const brick of this.#scene.cluster.bricks) {
      const volume = this.#scene.cluster.volumeAt(brick, this.#volumeName);
      const { sizeBytes = 0 } = volume?.info ?? {};
      if (sizeBytes < this.#sizeBytes) return `brick ${brick} offers ${sizeBytes} bytes`;
    }
    return null;
  }

  async #repeat(prng: Prng, everyMs: number, act: () => Promise<void>): Promise<void> {
    if (everyMs === never) return;
    while (this.#scene.working()) {
      await rest(this.#scene, everyMs * (0.2 + 1.6 * prng.unit()));
      await sitOutCalm(this.#scene);
      if (this.#scene.working()) await act();
    }
  }

  async #change(prng: Prng): Promise<void> {
    const { cluster } = this.#scene;
    while (!cluster.isWhole() || shortOfCopies(cluster) !== null) {
      await pause(this.#scene, orderMs);
      if (!this.#scene.working()) return;
    }
    const shape = prng.unit();
    const bricks = cluster.bricks.length;
    this.isInFlight = true;
    const mayLeave = bricks > Math.max(2, cluster.options.copies);
    if (mayLeave && shape < 0.35) await this.#lose(prng);
    else if (mayLeave && shape < 0.6) await this.#drain(prng);
    else if (bricks < bricksMax) await this.#join();
    this.isInFlight = false;
  }

  async #lose(prng: Prng): Promise<void> {
    const brick = this.#atlas.mayLose(prng);
    if (brick === null) return;
    const { cluster } = this.#scene;
    const { bricks, machines, options } = cluster;
    const beside = machines.beside(brick, bricks);
    const mayLoseAll =
      beside.length > 1 &&
      machines.count(bricks) > 2 &&
      !machines.isAlone(this.#state) &&
      // An earlier fault may have left copies together, which full machines cannot take back.
      lackOfCopies(cluster, 2) === null &&
      bricks.length - beside.length >= options.copies &&
      machines.weakness(this.#state, bricks) === null &&
      cluster.areVotesSettled();
    if (!mayLoseAll) return this.giveUp(prng, brick);
    this.counts.lostMachines += 1;
    for (const victim of beside) cluster.dismiss(victim);
    for (const victim of beside) await this.giveUp(prng, victim);
  }

  /** Loses the brick permanently: stops it, declares it failed and removes it. */
  async giveUp(prng: Prng, brick: BrickNumber): Promise<void> {
    const { cluster } = this.#scene;
    this.counts.lost += 1;
    if (!cluster.gone.has(brick)) cluster.dismiss(brick);
    await this.#until((state) => !isReachable(brickOf(state, brick)));
    await this.#bringAbout({ type: "brickFailed", number: brick }, (state) =>
      hasStatus(state, brick, "failed", "removed"),
    );
    if (prng.chance(0.5)) await this.#join();
    while (this.#lacksBricksWithout(brick)) await this.#join();
    const remove: Command = { type: "removeBrick", number: brick, drained: false, force: true };
    await this.#bringAbout(remove, (state) => hasStatus(state, brick, "removed"));
  }

  async #drain(prng: Prng): Promise<void> {
    const { cluster } = this.#scene;
    const brick = this.#atlas.mayLose(prng);
    if (brick === null) return;
    const drain: Command = { type: "drainBrick", number: brick, drain: true };
    const isDraining = (state: ClusterState) => hasStatus(state, brick, "draining");
    for (;;) {
      await this.#bringAbout(
        drain,
        (state) => isDraining(state) || this.#lacksBricksWithout(brick),
      );
      if (isDraining(this.#state)) break;
      await this.#join();
    }
    await this.#until(() => this.#isEmptied());
    const remove: Command = { type: "removeBrick", number: brick, drained: true, force: false };
    await this.#bringAbout(
      remove,
      (state) => hasStatus(state, brick, "removed"),
      () => this.#isEmptied(),
    );
    this.counts.drained += 1;
    cluster.dismiss(brick);
  }

  /** Whether some volume's erasure code needs another brick in the place of this one. */
  #lacksBricksWithout(number: BrickNumber): boolean {
    const state = this.#scene.cluster.anyNode()?.control.state();
    if (state === undefined) return false;
    const leaving = { ...brickOf(state, number)!, status: "draining" as const };
    return (
      uncarriedVolumes({ ...state, bricks: { ...state.bricks, [number]: leaving } }).length > 0
    );
  }

  async #join(): Promise<void> {
    const { cluster } = this.#scene;
    const { brick, token, join } = cluster.joining();
    const id = token.type === "addJoinToken" ? token.id : "";
    await this.#bringAbout(token, (state) => state.joinTokens[id] !== undefined);
    await this.#bringAbout(join, (state) => brickOf(state, brick) !== undefined);
    this.counts.joined += 1;
    cluster.admit(brick);
  }

  async #grow(prng: Prng): Promise<void> {
    const name = this.#volumeName;
    const sizeBytes = this.#sizeBytes + prng.between(1, growBytesMax) * MiB;
    const command: Command = { type: "resizeVolume", name, sizeBytes, shrink: false };
    await this.#bringAbout(command, (state) => state.volumes[name]?.sizeBytes === sizeBytes);
    this.#sizeBytes = sizeBytes;
    this.counts.grown += 1;
    // The added space must read as zeros through every portal that knows of it.
    for (const brick of this.#scene.cluster.bricks) {
      const volume = this.#scene.cluster.volumeAt(brick, name);
      if (volume === undefined || volume.info.sizeBytes < sizeBytes) continue;
      const read = volume.read(sizeBytes - sectorBytes, sectorBytes);
      const found = await patiently(this.#scene, brick, read);
      if (found?.ok && Buffer.concat(found.buffers).some((byte) => byte !== 0)) {
        this.#scene.violation("what was added to a volume is not zeros");
      }
    }
  }

  /**
   * Whether `endisk brick remove` would be allowed: every shard has a primary, and none still
   * depends on a leaving brick.
   */
  #isEmptied(): boolean {
    const { nodes } = this.#scene.cluster;
    const { version, shards } = this.#state;
    const running = [...nodes.values()];
    if (running.some(({ control }) => control.state().version < version)) return false;
    return (
      shards.every(({ primary }) => nodes.has(primary)) &&
      running.every(({ repair }) => repair.pendingShards().length === 0)
    );
  }

  get #state(): ClusterState {
    return this.#scene.cluster.anyNode()!.control.state();
  }

  async #until(holds: (state: ClusterState) => boolean): Promise<void> {
    const { cluster } = this.#scene;
    while (cluster.anyNode() === undefined || !holds(this.#state)) {
      await pause(this.#scene, askAgainMs);
    }
  }

  /** Resubmits the command until the newest cluster state shows its effect. */
  async #bringAbout(
    command: Command,
    isDone: (state: ClusterState) => boolean,
    mayAsk: () => boolean = () => true,
  ): Promise<void> {
    const { cluster } = this.#scene;
    for (;;) {
      const node = cluster.anyNode();
      if (node !== undefined) {
        if (isDone(node.control.state())) return;
        if (mayAsk()) await patiently(this.#scene, node.number, node.control.submit(command));
      }
      await pause(this.#scene, askAgainMs);
    }
  }
}

const bricksMax = 9;

function hasStatus(state: ClusterState, number: BrickNumber, ...statuses: string[]): boolean {
  const status = brickOf(state, number)?.status;
  return status !== undefined && statuses.includes(status);
}
