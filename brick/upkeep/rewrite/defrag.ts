import type { VolumeRecord } from "../../cluster/cluster-state.ts";
import { isPinOpen } from "../../cluster/pins.ts";
import { packSlackMin, slackOf } from "../../cluster/slack.ts";
import { pauseFor } from "../../host/pause.ts";
import { repeatSteps } from "../../host/repeat-steps.ts";
import type { TimeShare } from "../../host/time-share.ts";
import type { Entry } from "../../map/messages/entry.ts";
import type { Replica } from "../../map/replica/replica-state.ts";
import { isLeadConfirmed } from "../../map/replica/upkeep-changes.ts";
import type { TableEntry } from "../../map/table/cached-records.ts";
import { walkPage } from "../../map/table-walk.ts";
import type { Store } from "../../store/store.ts";
import { type DefragOptions, defragOptionsDefault } from "./defrag-options.ts";
import { GrainRewriter, type RewriterDeps, type RewriteTask } from "./grain-rewriter.ts";
import { logBytesOf, planPack, sourcesOf } from "./rewrite-plan.ts";
import { readRecords } from "./rewrite-records.ts";
import { ShardWalk } from "./shard-walk.ts";

/** The pause between two pages of a shard scan. */
const pauseMs = 20;
/** The poll interval while no shard needs a scan. */
const idleMs = 1000;
/** The most grain rewrites that one brick keeps in flight. */
const grainsInFlightMax = 2;

interface DefragDeps extends RewriterDeps {
  readonly store: Store;
  /** Whether all of this primary's shards are fully replicated. Defrag waits for that. */
  isInOrder(): boolean;
  readonly share: TimeShare;
  readonly options?: Partial<DefragOptions>;
}

/**
 * Defragmentation: rewrites a grain that small writes have scattered over many chunks as one chunk
 * (rewrite-plan.ts). Each primary does this for its idle shards. The map is the only persistent
 * state, so a new primary finds the remaining work.
 */
export class Defrag {
  readonly #deps: DefragDeps;
  readonly #options: DefragOptions;
  readonly #rewriter: GrainRewriter;
  readonly #walks = new Map<number, ShardWalk>();
  #closed = false;

  constructor(deps: DefragDeps) {
    this.#deps = deps;
    this.#options = { ...defragOptionsDefault, ...deps.options };
    this.#rewriter = new GrainRewriter(deps, "new");
    deps.map.onCommit.push((replica, entry) => this.#committed(replica, entry));
    const isClosed = () => this.#closed;
    const step = () => this.#step();
    repeatSteps(deps.host.clock, { pauseMs, idleMs, isClosed, step });
  }

  get counters() {
    return this.#rewriter.counters;
  }

  close(): void {
    this.#closed = true;
    this.#rewriter.close();
  }

  #committed({ shard }: Replica, entry: Entry): void {
    if (entry.epoch > 0) this.#walks.get(shard)?.noteChange(this.#nowMs());
  }

  #nowMs(): number {
    return this.#deps.host.clock.nowMs();
  }

  /** Processes one page of map records of a shard that needs a scan. False if no shard does. */
  async #step(): Promise<boolean> {
    const { map, isInOrder, state } = this.#deps;
    if (slackOf(state()) < packSlackMin || !isInOrder()) return false;
    for (const replica of map.replicas()) {
      if (replica.role.is !== "primary") continue;
      const walk = this.#walk(replica);
      if (!this.#mayGoOn(replica, walk)) continue;
      await this.#page(replica, walk);
      return true;
    }
    return false;
  }

  #walk({ shard, view }: Replica): ShardWalk {
    const known = this.#walks.get(shard);
    if (known !== undefined && known.view === view?.view) return known;
    const walk = new ShardWalk(view?.view ?? 0, this.#nowMs(), this.#options);
    this.#walks.set(shard, walk);
    return walk;
  }

  /** Whether this brick is still primary in the same view, and the shard is healthy and idle. */
  #mayGoOn(replica: Replica, walk: ShardWalk): boolean {
    const { view } = replica;
    if (this.#closed || view === null || view.view !== walk.view) return false;
    if (view.candidates.length > 0 || view.chain.length > 0) return false;
    return isLeadConfirmed(replica) && walk.isDue(this.#nowMs());
  }

  async #page(replica: Replica, walk: ShardWalk): Promise<void> {
    walk.begin(this.#nowMs());
    const next = await walkPage(replica, walk.after, {
      inFlightMax: grainsInFlightMax,
      plan: (entries) => this.#tasksIn(replica, entries),
      mayGoOn: () => this.#mayGoOn(replica, walk),
      carryOut: async (task) => {
        if (!(await this.#rewriter.rewrite(task))) walk.noteFailure();
        const restMs =
          (logBytesOf(task.chunks) / this.#bytesPerSecond()) * 1000 * grainsInFlightMax;
        await pauseFor(this.#deps.host.clock, restMs);
      },
    });
    if (next === "cut") return;
    walk.after = next;
    if (next === null) walk.finish();
  }

  #tasksIn(replica: Replica, entries: readonly TableEntry[]): RewriteTask[] {
    const state = this.#deps.state();
    const volumes = new Map<number, VolumeRecord>();
    for (const volume of Object.values(state.volumes)) volumes.set(volume.branch, volume);
    return entries.flatMap(({ branch, grain, value: { extents } }) => {
      // This also skips snapshot and cross-shard handoff records, whose branches are no volume's.
      const volume = volumes.get(branch);
      if (volume === undefined || extents.length < 2) return [];
      // Skip data encrypted with a retired key: it will never be read again.
      if (extents[0]!.keyDomain !== volume.keyDomain) return [];
      const at = this.#rewriter.grainAt(replica, branch, grain);
      const records = readRecords(at);
      const sources = sourcesOf(records.map(({ value }) => value.extents));
      const chunks = planPack(extents, sources, this.#options);
      const redundancy = this.#rewriter.redundancyOf(records);
      const arePinsOpen = redundancy.pins.every((pin) => isPinOpen(state, pin));
      return chunks === null || !arePinsOpen ? [] : [{ at, chunks, ...redundancy }];
    });
  }

  #bytesPerSecond(): number {
    const { bytesPerSecond, busyBytesPerSecond } = this.#options;
    const isBusy = this.#deps.share.areHostsBusy;
    return isBusy || this.#deps.store.queuedBytes > 0 ? busyBytesPerSecond : bytesPerSecond;
  }
}
