import assert from "node:assert/strict";
import { isReachable, type ShardRecord } from "../../brick/cluster/cluster-state.ts";
import { type BrickNumber, KiB } from "../../brick/sizes.ts";
import type { InputOf } from "../../control/api/client/api-call.ts";
import type { BrickNode } from "../../control/node/brick-node.ts";
import { handOverWork, type StopStep } from "../../control/node/planned-stop.ts";
import {
  decodeRaftMessage,
  encodeRaftMessage,
  raftMessage,
} from "../../control/raft/raft-messages.ts";
import { messageType } from "../formats/message-table.ts";
import { sized } from "../tiers/run-size.ts";
import { type Asked, KnownDisk } from "./engine/known-disk.ts";
import { SimBricks, type SimClusterOptions, seedDefault, volumeName } from "./engine/sim-bricks.ts";
import { simClient } from "./engine/sim-client.ts";
import type { SimWorld } from "./platform/sim-platform.ts";
import { apiAt } from "./testing/sim-api.ts";

export { type SimClusterOptions, volumeName };

/** A copy rate so slow that a test can observe a drain in progress. */
export const slowCopies = 256 * KiB;

/** At the product's rate, the scrub would reread a scenario's few data every second or two. */
export const slowScrub = { scrubBytesPerSecondMin: 32 * KiB };

/** The shards count as settled once no view has changed for this long. */
const calmMs = 1_000;
const pollMs = 100;
const waitMsDefault = 60_000;

/** The seeds for a test with random faults: one in the gate, and this many before a release. */
export function someSeeds(release: number): number[] {
  return Array.from({ length: sized({ gate: 1, release }) }, (_, at) => seedDefault + at);
}

type VolumeOptions = Partial<InputOf<"POST /v1/volumes">> & { readonly filledGrains?: number };

/**
 * A whole cluster with the product's defaults, and the verbs in which scenarios are written. It has
 * no faults but those that the test injects. Each asynchronous verb advances simulated time as far
 * as it needs, and throws if that exceeds its limit. All times are simulated.
 */
export class SimCluster extends SimBricks {
  /** The volume that the cluster starts with. */
  readonly disk = new KnownDisk(this, volumeName);
  /** That disk, and those that `volume` and `clone` have made. */
  readonly disks = new Map([[volumeName, this.disk]]);
  /** What the bricks have logged since `SimCluster.start`, as "brick N: LINE". */
  readonly logLines: string[] = [];
  readonly #admin = simClient(this, () => apiAt(this.anyNode()!));
  /** Calls a route as an admin, at any brick, with no cached reports. It must succeed. */
  readonly api = this.#admin.api;
  /** Like `api`, but returns the reply, which may be a refusal. */
  readonly ask = this.#admin.ask;
  /** Like `api`, but it must be refused. Returns "CODE: MESSAGE". */
  readonly refusal = this.#admin.refusal;

  /** Creates the bricks and one empty volume, and waits until votes and shards have settled. */
  static async start(options: SimClusterOptions = {}): Promise<SimCluster> {
    const cluster = new SimCluster({ healOptions: slowScrub, ...options });
    cluster.world.onLog = (brick, line) => cluster.logLines.push(`brick ${brick}: ${line}`);
    await cluster.create();
    for (let before = ""; ; await cluster.run(calmMs)) {
      const views = cluster.state.shards.map(({ view }) => view).join();
      if (views === before && cluster.isWhole()) return cluster;
      before = views;
    }
  }

  // What operators do.

  /** Creates a volume through the API, and waits until every running brick offers it. */
  async volume(name: string, { filledGrains = 0, ...fields }: VolumeOptions = {}) {
    const { volumeBytes: sizeBytes, copies } = this.options;
    await this.api("POST /v1/volumes", { name, sizeBytes, copies, ...fields });
    await this.until(() => [...this.nodes.keys()].every((brick) => this.volumeAt(brick, name)));
    const disk = new KnownDisk(this, name);
    this.disks.set(name, disk);
    await disk.fill(filledGrains);
    return disk;
  }

  snapshot(name: string, volume = volumeName) {
    return this.api("POST /v1/snapshots", { name, volumes: [volume] });
  }

  /** Takes a snapshot of `disk`, and makes a clone of the same name from it. */
  async clone(name: string): Promise<void> {
    await this.snapshot(name);
    await this.api("POST /v1/volumes/{name}/clone", { name: volumeName, snapshot: name, as: name });
    this.disks.set(name, this.disk.expectIn(name));
  }

  /** The API of one brick, for an admin. */
  at(brick: BrickNumber) {
    return simClient(this, () => apiAt(this.node(brick)));
  }

  /** The API for an operator of the project, by default at any brick. */
  operatorOf(project: string, brick?: BrickNumber) {
    const caller = { role: "operator", project, by: "ada", account: null, session: null } as const;
    const requester = { caller, from: "10.0.0.9", cookie: { set() {}, clear() {} } };
    return simClient(this, () => apiAt(brick ? this.node(brick) : this.anyNode()!, { requester }));
  }

  // Time.

  run(ms: number): Promise<void> {
    return this.world.runFor(ms);
  }

  /** Stops right after the event that makes the condition true, so a fault can be aimed there. */
  async until(holds: () => boolean, limitMs = waitMsDefault): Promise<void> {
    const { clock } = this.world;
    const end = await clock.run({ until: holds, untilMs: clock.nowMs + limitMs });
    assert.ok(end === "until", `not within ${limitMs} ms: ${holds}`);
  }

  /** Like `until`, but looks only every 100 ms: for conditions that read the map or the API. */
  async poll(holds: () => boolean | Promise<boolean>, limitMs = waitMsDefault): Promise<void> {
    const { clock } = this.world;
    for (const endMs = clock.nowMs + limitMs; !(await holds()); await this.run(pollMs)) {
      assert.ok(clock.nowMs < endMs, `not within ${limitMs} ms: ${holds}`);
    }
  }

  /** Runs until the next matching trace of any brick. Earlier ones are in `world.traces`. */
  untilTrace(...wanted: Parameters<SimWorld["untilTrace"]>) {
    return this.world.untilTrace(...wanted);
  }

  /** Waits for the outcome of a command. Returns null on timeout. */
  async answerTo(asked: Asked, withinMs = 3_000): Promise<string | null> {
    const { clock } = this.world;
    await clock.run({ until: () => asked.outcome !== null, untilMs: clock.nowMs + withinMs });
    return asked.outcome;
  }

  // Bricks and their roles.

  node(brick: BrickNumber): BrickNode {
    return this.nodes.get(brick)!;
  }

  shard(number = 0): ShardRecord {
    return this.state.shards[number]!;
  }

  /** The first brick that believes it is the Raft leader. Throws if there is none. */
  get raftLeader(): BrickNumber {
    for (const [brick, { control }] of this.nodes) if (control.leader() === brick) return brick;
    throw new Error("nobody leads");
  }

  /** The first brick that has no vote in Raft. */
  get nonVoter(): BrickNumber {
    return Object.values(this.state.bricks).find(({ voter }) => !voter)!.number;
  }

  /** The first brick that is not in the list. */
  otherThan(...bricks: readonly BrickNumber[]): BrickNumber {
    return this.bricks.find((brick) => !bricks.includes(brick))!;
  }

  isDown(brick: BrickNumber): boolean {
    return !isReachable(this.state.bricks[brick]);
  }

  /** Whether the brick's lease is valid for at least another `forMs`. */
  isLeased(brick: BrickNumber, forMs = 0): boolean {
    const { control, platform } = this.node(brick);
    return control.leaseValid(platform.clock.nowMs() + forMs);
  }

  // Faults, besides `crash` and `kill`.

  /** Crashes the bricks, and waits until the cluster has declared them down. */
  async takeDown(...bricks: readonly BrickNumber[]): Promise<void> {
    this.crash(...bricks);
    await this.until(() => bricks.every((brick) => this.isDown(brick)));
  }

  /** Begins a planned stop. With `cut`, the process is killed so long after that step has begun. */
  beginStop(brick: BrickNumber, cut?: { step: StopStep; afterMs: number }): void {
    const node = this.node(brick);
    const end = () => this.node(brick) === node && this.kill(brick);
    if (cut !== undefined) {
      this.world.traces.on("brick.stopping", {}, (trace) => {
        if (trace.brick === brick && trace.fields.step === cut.step)
          this.world.after(cut.afterMs, end);
      });
    }
    node.platform.clock.soon(() => void handOverWork(node, async () => {}).then(end));
  }

  /** Stops the bricks in good order, all at once, as SIGTERM does. */
  async stop(...bricks: readonly BrickNumber[]): Promise<void> {
    for (const brick of bricks) this.beginStop(brick);
    await this.until(() => !bricks.some((brick) => this.nodes.has(brick)), 10_000);
  }

  /** Adds a delay to each call of the brick's disk. With infinity, the disk hangs. */
  sicken(brick: BrickNumber, addedMs: number, forMs: number): void {
    this.world.machine(brick).disk.sickness = { addedMs, untilMs: this.world.clock.nowMs + forMs };
  }

  /** For a while, `by` does not hear the brick, and believes that their connection has ended. */
  suspect(brick: BrickNumber, by: BrickNumber, forMs: number): void {
    const set = (isOn: boolean) => {
      this.world.network.set(by, brick, { seemsClosed: isOn });
      this.hold(brick, by, isOn);
    };
    set(true);
    this.world.after(forMs, () => set(false));
  }

  /** Starts the bricks, and waits until they have opened their stores. */
  async boot(...bricks: readonly BrickNumber[]): Promise<void> {
    for (const brick of bricks) this.start(brick);
    await this.until(() => bricks.every((brick) => this.nodes.has(brick)));
  }

  /** Boots the bricks, and waits until the cluster knows of it and all shards are replicated. */
  async bringBack(...bricks: readonly BrickNumber[]): Promise<void> {
    await this.boot(...bricks);
    const isKnown = (brick: BrickNumber) =>
      this.state.bricks[brick]?.boot === this.node(brick).store.superblock.boot;
    await this.until(() => bricks.every(isKnown));
    await this.settled();
  }

  /** Crashes the bricks together, and brings them back at once. */
  reboot(...bricks: readonly BrickNumber[]): Promise<void> {
    this.crash(...bricks);
    return this.bringBack(...bricks);
  }

  /** Cuts these bricks off from all others. */
  isolate(...some: readonly BrickNumber[]): void {
    const others = this.bricks.filter((brick) => !some.includes(brick));
    this.world.network.partition(some, others);
  }

  /** Keeps the messages of one direction in the network, or lets them arrive. */
  hold(from: BrickNumber, to: BrickNumber, clogged = true): void {
    this.world.network.set(from, to, { clogged });
  }

  /** Ends `isolate` and `hold`. */
  heal(): void {
    this.world.network.heal();
  }

  /** Drops all messages of this type from one brick, until called again or with null. */
  lose(from: BrickNumber | null, type = 0): void {
    this.world.network.filter =
      from === null ? null : (sender, _to, message) => sender !== from || message.type !== type;
  }

  stepWallClocks(byMs: number): void {
    for (const brick of this.bricks) this.world.machine(brick).clock.wallSkewMs += byMs;
  }

  /** Hands Raft leadership over: the leader asks the brick to stand for election at once. */
  async handOver(to: BrickNumber): Promise<void> {
    const { network } = this.world;
    const from = this.raftLeader;
    let term = 0;
    network.filter = (sender, _to, { type, body }) => {
      if (sender !== from || type !== messageType.raft) return true;
      const decoded = decodeRaftMessage(Buffer.concat(body as Buffer[]));
      if (decoded.ok && "term" in decoded.message) term = decoded.message.term;
      return true;
    };
    await this.until(() => term > 0);
    network.filter = null;
    const body = encodeRaftMessage({ type: "timeoutNow", term });
    this.node(from).calls.tell(to, raftMessage, body);
    await this.until(() => this.node(to).control.leader() === to);
  }
}
