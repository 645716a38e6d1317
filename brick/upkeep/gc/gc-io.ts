import { encodeChunkHasReply } from "../../chunk/chunk-messages.ts";
import { decodeChunkMark } from "../../chunk/mark-messages.ts";
import { type ClusterState, keptVolumes } from "../../cluster/cluster-state.ts";
import type { Host, TimerHandle } from "../../host/host.ts";
import type { MapService } from "../../map/map-service-io.ts";
import type { Calls } from "../../rpc/calls.ts";
import { messageType } from "../../rpc/message-types.ts";
import type { BrickNumber } from "../../sizes.ts";
import type { Store } from "../../store/store.ts";
import { EpochDemand } from "./epoch-demand.ts";
import { type GcOptions, gcOptionsDefault } from "./gc-options.ts";
import { type MarkCounters, MarkWalk } from "./mark-walk-io.ts";
import { urgencyAt } from "./pace.ts";
import { type PastCount, PastSpaceWalk } from "./past-space-io.ts";
import { Sweeper } from "./sweep-io.ts";
import { VisibleSpace } from "./visible-space-io.ts";

/**
 * While there is nothing to mark or sweep, this is the pause: when space is wanted, and at ease.
 */
const urgentIdleMs = 100;
const idleMs = 1000;

interface GcDeps {
  readonly host: Host;
  readonly calls: Calls;
  readonly self: BrickNumber;
  readonly map: MapService;
  readonly store: Store;
  state(): ClusterState;
  /** Sends a keepalive now: it has something that the leader waits for. */
  nudge(): void;
  /** The map names this chunk, and no brick has it. */
  suspect(key: Buffer): void;
  readonly options?: Partial<GcOptions>;
}

/**
 * One brick's part in garbage collection (docs/garbage.md). It marks the chunks that the shards led
 * here refer to, on the bricks that hold them. It keeps its own chunks that others mark, sweeps the
 * rest, and cleans the segments of its log.
 */
export class Gc {
  readonly #deps: GcDeps;
  readonly #options: GcOptions;
  readonly #marks: MarkWalk;
  readonly #sweeper: Sweeper;
  readonly #demand: EpochDemand;
  readonly #pastSpace: PastSpaceWalk;
  readonly #visibleSpace: VisibleSpace;
  /** The volumes at the last state change. */
  #seen: Pick<ClusterState, "volumes" | "deleted"> = { volumes: {}, deleted: {} };
  #closed = false;
  /** Steps that may still use the store. */
  readonly #running = new Set<Promise<unknown>>();
  /** When each kind of work goes on. */
  readonly #timers = new Map<() => Promise<number>, TimerHandle>();

  constructor(deps: GcDeps) {
    this.#deps = deps;
    this.#options = { ...gcOptionsDefault, ...deps.options };
    const shared = {
      ...deps,
      options: this.#options,
      replicas: () => deps.map.replicas(),
      isClosed: () => this.#closed,
      urgency: () => this.#urgency(),
    };
    this.#marks = new MarkWalk(shared);
    this.#sweeper = new Sweeper(shared);
    this.#demand = new EpochDemand(this.#options);
    this.#pastSpace = new PastSpaceWalk(shared);
    this.#visibleSpace = new VisibleSpace(shared);
    deps.map.markedIn = (shard, view) => this.#marks.markedIn(shard, view);
    this.#serve();
    this.onState(deps.state());
    this.#repeat(() => this.#mark());
    this.#repeat(() => this.#sweep());
    this.#repeat(() => this.#sweeper.cleanSegments());
    this.#repeat(() => this.#pastSpace.step());
    this.#repeat(() => this.#visibleSpace.step());
  }

  get counters(): MarkCounters {
    return this.#marks.counters;
  }

  /** Bytes with data by branch, in the shards led here. */
  dataBytes(): Map<number, number> {
    return this.#visibleSpace.addTo(this.#deps.map.mappedBytes());
  }

  /** Branches of which `dataBytes` is only a guess yet. */
  guessedBranches(): number[] {
    return this.#visibleSpace.guessed();
  }

  /** What the past of volumes takes in the shards led here. */
  pastSpace(): PastCount {
    return this.#pastSpace.counted();
  }

  /** This brick has last swept by the marks of this epoch. */
  get sweptEpoch(): number {
    return this.#sweeper.sweptEpoch;
  }

  onState(state: ClusterState): void {
    this.#deps.store.stamps.advanceTo(state.gcEpoch);
    const before = this.#seen;
    const { volumes, deleted } = state;
    if (before.volumes === volumes && before.deleted === deleted) return;
    this.#seen = { volumes, deleted };
    const wanted = new Map(keptVolumes(state).map(({ uuid, copies }) => [uuid, copies]));
    const released = keptVolumes(before).filter(({ uuid, copies }) => {
      return (wanted.get(uuid) ?? 0) < copies;
    });
    if (released.length === 0) return;
    // Surplus copies are marked once more: by the walk that removes them from the map.
    const isSurplus = released.some(({ uuid }) => wanted.has(uuid));
    this.#demand.noteRelease(state.gcEpoch + (isSurplus ? 1 : 0));
  }

  /** The epoch to ask the leader for, if any. */
  garbage(): { wantedEpoch: number; urgent: boolean } | undefined {
    const state = this.#deps.state();
    if (state.version === 0) return undefined;
    const { capacityBytes, freeBytes } = this.#deps.store.space();
    return this.#demand.update({
      nowMs: this.#deps.host.clock.nowMs(),
      gcEpoch: state.gcEpoch,
      marked: state.gc.marked,
      maySweep: this.#sweeper.dropBefore() !== null,
      releasedBytes: this.#deps.map.counters.releasedBytes,
      capacityBytes,
      freeBytes,
    });
  }

  /** Resolves when it no longer uses the store. */
  async close(): Promise<void> {
    this.#closed = true;
    for (const timer of this.#timers.values()) timer.cancel();
    await Promise.all(this.#running);
  }

  #urgency(): number {
    const { capacityBytes, freeBytes } = this.#deps.store.space();
    return urgencyAt(freeBytes / capacityBytes, this.#options.urgentFreeShare);
  }

  #serve(): void {
    const { calls, store } = this.#deps;
    calls.serve(messageType.chunkMark, async (_from, body, reply) => {
      const marks = decodeChunkMark(body);
      if (marks === null || this.#closed) return;
      store.stamps.advanceTo(marks.gcEpoch);
      reply(encodeChunkHasReply(await this.#untilDone(store.chunks.protectMany(marks.keys))));
    });
  }

  async #mark(): Promise<number> {
    if (!(await this.#marks.step())) return this.#lookAgainMs();
    this.#deps.nudge();
    return this.#options.pauseMs;
  }

  async #sweep(): Promise<number> {
    const { marked } = this.#deps.state().gc;
    const isDue = this.#demand.isSweepDue(marked, this.#urgency() === 1);
    if (isDue && (await this.#sweeper.sweep())) this.#demand.noteSwept(this.#sweeper.sweptEpoch);
    return this.#lookAgainMs();
  }

  #lookAgainMs(): number {
    return this.#urgency() > 0 ? urgentIdleMs : idleMs;
  }

  /** Repeats the action for ever, each time after the pause that it returned. */
  async #repeat(action: () => Promise<number>): Promise<void> {
    if (this.#closed) return;
    const delayMs = await this.#untilDone(action());
    if (this.#closed) return;
    const timer = this.#deps.host.clock.after(delayMs, () => this.#repeat(action));
    this.#timers.set(action, timer);
  }

  /** Keeps the store open until the work has ended. */
  async #untilDone<T>(running: Promise<T>): Promise<T> {
    this.#running.add(running);
    const result = await running;
    this.#running.delete(running);
    return result;
  }
}
