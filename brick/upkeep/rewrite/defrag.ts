import { pastBranch } from "../../cluster/branch-numbers.ts";
import type { VolumeRecord } from "../../cluster/cluster-state.ts";
import { isPinOpen } from "../../cluster/placement/pins.ts";
import { packSlackMin, slackOf } from "../../cluster/placement/slack.ts";
import { changesForm } from "../../cluster/volume-codes.ts";
import { shortDomain } from "../../crypt/key-file.ts";
import type { Replica } from "../../map/replica/replica-state.ts";
import { isLeadConfirmed } from "../../map/replica/upkeep-changes.ts";
import { isAsWritten } from "../../map/table/grain.ts";
import type { TimeShare } from "../../platform/time-share.ts";
import { type MapWalk, type Page, runTasks } from "../walk/map-walk.ts";
import { type DefragOptions, defragOptionsDefault } from "./defrag-options.ts";
import { DefragWalk } from "./defrag-walk.ts";
import { GrainRewriter, type RewriterDeps, type RewriteTask } from "./grain-rewriter.ts";
import { planPack, sourcesOf } from "./rewrite-plan.ts";
import { readRecords } from "./rewrite-records.ts";

/** A gap of this length between hosts' commands is an idle moment. */
const momentMs = 250;
/** In idle moments, rewrites get about a quarter of the time, so that GC keeps up with them. */
const urgencyIdle = 1 / 2;
/** The most grain rewrites that one brick keeps in flight. */
const grainsInFlightMax = 2;

interface DefragDeps extends RewriterDeps {
  readonly walk: MapWalk;
  /** Whether all of this primary's shards are fully replicated. Defrag waits for that. */
  isInOrder(): boolean;
  readonly share: TimeShare;
  readonly options?: Partial<DefragOptions>;
}

/**
 * Defragmentation: rewrites a grain that small writes have scattered over many chunks as one chunk
 * (rewrite-plan.ts). Each primary does this for its idle shards, and for the others in the brick's
 * idle moments. The map is the only persistent state, so a new primary finds the remaining work.
 */
export class Defrag {
  readonly #deps: DefragDeps;
  readonly #options: DefragOptions;
  readonly #rewriter: GrainRewriter;

  constructor(deps: DefragDeps) {
    this.#deps = deps;
    this.#options = { ...defragOptionsDefault, ...deps.options };
    this.#rewriter = new GrainRewriter(deps, "new");
    const walkOf = deps.walk.add("defragment", {
      newWalk: () => new DefragWalk(this.#nowMs(), this.#options),
      goalOf: () => "",
      mayRun: (replica, walk) => this.#mayRun(replica, walk),
      visit: (page) => this.#visit(page),
      urgency: () => this.#urgency(),
    });
    deps.map.onCommit.push((replica, { epoch }) => {
      if (epoch > 0) walkOf(replica)?.noteChange(this.#nowMs());
    });
  }

  get counters() {
    return this.#rewriter.counters;
  }

  close(): void {
    this.#rewriter.close();
  }

  #nowMs(): number {
    return this.#deps.platform.clock.nowMs();
  }

  #urgency(): number {
    return this.#deps.share.quietMs() >= momentMs ? urgencyIdle : 0;
  }

  /** Whether the shard is healthy, space is plentiful, and hosts leave time. */
  #mayRun(replica: Replica, walk: DefragWalk): boolean {
    const { isInOrder, state, share } = this.#deps;
    const nowMs = this.#nowMs();
    if (!walk.isDue(nowMs) || (!walk.isIdle(nowMs) && share.quietMs() < momentMs)) return false;
    const { candidates, chain } = replica.view!;
    if (candidates.length > 0 || chain.length > 0 || !isLeadConfirmed(replica)) return false;
    // Hosts that wait for space look idle, and rewrites would take that space from them.
    if (Object.values(state().bricks).some(({ pressure }) => pressure?.short)) return false;
    return slackOf(state()) >= packSlackMin && isInOrder();
  }

  #visit(page: Page<DefragWalk>): Promise<boolean> {
    const tasks = this.#tasksIn(page);
    return runTasks(page, tasks, grainsInFlightMax, async (task) => {
      const begunMs = this.#nowMs();
      if (!(await this.#rewriter.rewrite(task))) page.walk.repeatBy(begunMs);
      await this.#deps.share.rest(this.#nowMs() - begunMs, this.#urgency());
    });
  }

  #tasksIn({ replica, entries, walk }: Page): RewriteTask[] {
    const state = this.#deps.state();
    const volumes = new Map<number, VolumeRecord>();
    for (const volume of Object.values(state.volumes)) volumes.set(volume.branch, volume);
    return entries.flatMap((entry) => {
      const { branch, grain } = entry;
      const { extents } = entry.value;
      // This also skips snapshot and cross-shard handoff records, whose branches are no volume's.
      const volume = volumes.get(branch);
      if (volume === undefined || extents.length < 2) return [];
      // Skip data encrypted with a retired key: it will never be read again.
      if (extents[0]!.keyDomain !== (volume.keyDomain && shortDomain(volume.keyDomain))) return [];
      const at = this.#rewriter.grainAt(replica, branch, grain);
      // Packing is a part of coding (coder.ts), and must not turn fragments back into copies.
      if (changesForm(at.branches.coldFormOf(state, branch)) || !extents.every(isAsWritten))
        return [];
      const records = readRecords(at, replica.mapped.has(pastBranch(branch)) ? undefined : [entry]);
      const sources = sourcesOf(records.map(({ value }) => value.extents));
      const chunks = planPack(extents, sources, this.#options);
      if (chunks === null) return [];
      const redundancy = this.#rewriter.redundancyOf(records);
      const arePinsOpen = redundancy.pins.every((pin) => isPinOpen(state, pin));
      if (arePinsOpen) return { at, chunks, ...redundancy };
      walk.repeatBy(this.#nowMs());
      return [];
    });
  }
}
