import { type ClusterState, volumeByUuid } from "../../brick/cluster/cluster-state.ts";
import { DiskError, type Platform } from "../../brick/platform/platform.ts";
import type { Worker, Workers } from "../../brick/platform/workers.ts";
import type { Calls } from "../../brick/rpc/calls.ts";
import { busiest, type Flow, rowOf } from "./flows.ts";
import {
  sentFlowsMax,
  type TrafficAnswer,
  type TrafficQuery,
  trafficHistoryMessage,
} from "./history-messages.ts";
import { SpaceHistory } from "./space-history.ts";
import { TrafficHistory } from "./traffic-history.ts";
import { addSums, addTo, noSums, type Sums, TrafficMeter, tickMs } from "./traffic-meter.ts";

/**
 * "Who caused the load an hour ago?" and "when is it full?" need a history, and few small clusters
 * have a Prometheus. So each brick records what it serves and stores, and the API adds the bricks'
 * answers up. Nothing of it passes through Raft, and no command waits for it. One worker measures
 * and another one writes, so a disk that is full or hangs only delays the files.
 */

/** The used space changes slowly, so it is written less often than the traffic. */
const saveSpaceEveryMs = 3_600_000;
const retryMs = 60_000;

export interface BrickHistoryDeps {
  readonly platform: Platform;
  readonly workers: Pick<Workers, "add">;
  readonly calls: Pick<Calls, "handle">;
  state(): ClusterState;
  /** The cluster's date, so that the steps of all bricks match even if one clock is wrong. */
  dateMs(): number;
  usedBytes(): number;
}

export class BrickHistory {
  readonly meter = new TrafficMeter();
  readonly space: SpaceHistory;
  readonly #deps: BrickHistoryDeps;
  readonly #traffic: TrafficHistory;
  readonly #writer: Worker;
  /** The flows of the last tick. */
  #live: (readonly [Flow, Sums])[] = [];
  #isLoaded = false;
  #spaceDueMs: number;

  constructor(deps: BrickHistoryDeps) {
    const { platform, workers, calls } = deps;
    this.#deps = deps;
    this.space = new SpaceHistory(platform);
    this.#traffic = new TrafficHistory(platform);
    this.#spaceDueMs = platform.clock.nowMs() + saveSpaceEveryMs;
    this.#writer = workers.add("history writer", () => this.#write());
    workers.add("traffic meter", () => this.#tick(), tickMs);
    calls.handle(trafficHistoryMessage, (query, reply) => reply(this.answer(query)));
  }

  answer({ volume, project, span, wantsFlows }: TrafficQuery): TrafficAnswer {
    const state = this.#deps.state();
    const isWanted = (flow: Flow) =>
      (volume === null || flow.volume === volume) &&
      (project === undefined ||
        (flow.project === project && volumeByUuid(state, flow.volume)?.project === project));
    const steps = Array.from({ length: span?.stepCount ?? 1 }, noSums);
    const totals = new Map<Flow, Sums>();
    const visitorOf = (at: number) => (flow: Flow, sums: Sums) => {
      if (!isWanted(flow)) return;
      addSums(steps[at]!, sums);
      if (wantsFlows) addTo(totals, flow, sums);
    };
    if (span !== undefined) this.#traffic.visit(span, visitorOf);
    else for (const [flow, sums] of this.#live) visitorOf(0)(flow, sums);
    return {
      slot: span === undefined ? 0 : span.firstStep + span.stepCount - 1,
      readBytes: steps.map(({ readBytes }) => readBytes),
      writeBytes: steps.map(({ writeBytes }) => writeBytes),
      commands: steps.map(({ reads, writes }) => reads + writes),
      busyMs: steps.map(({ busyMs }) => busyMs),
      flows: span && !this.#isLoaded ? undefined : [...busiest(totals, sentFlowsMax)].map(rowOf),
    };
  }

  async close(): Promise<void> {
    await this.#writer.close();
    if (!this.#isLoaded) return;
    this.#tick();
    this.#traffic.endMinute();
    this.#spaceDueMs = 0;
    await this.#write();
  }

  #tick(): number {
    const { platform, state, dateMs, usedBytes } = this.#deps;
    this.#live = this.meter.tick().map(({ volume, host, sums }) => {
      const { name = volume, project = "" } = volumeByUuid(state(), volume) ?? {};
      return [{ volume, name, project, host }, sums];
    });
    if (!this.#isLoaded) return tickMs;
    const nowMs = dateMs();
    const hasMinuteEnded = this.#traffic.add(nowMs - tickMs, nowMs, this.#live);
    this.space.note(nowMs, usedBytes());
    if (hasMinuteEnded || platform.clock.nowMs() >= this.#spaceDueMs) this.#writer.start();
    return tickMs;
  }

  async #write(): Promise<number | null> {
    if (!this.#isLoaded) {
      await this.space.load();
      await this.#traffic.load();
      this.#isLoaded = true;
      return null;
    }
    const nowMs = this.#deps.platform.clock.nowMs();
    try {
      await this.#traffic.save();
      if (nowMs >= this.#spaceDueMs) {
        await this.space.save();
        this.#spaceDueMs = nowMs + saveSpaceEveryMs;
      }
      return null;
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
      this.#writer.noteError(`the history is only in memory: ${error.message}`);
      return retryMs;
    }
  }
}
