import { type ClusterState, isHeld, isReachable } from "../../brick/cluster/cluster-state.ts";
import { shedsVolumes } from "../../brick/cluster/placement/bypass.ts";
import { pauseFor } from "../../brick/platform/pause.ts";
import type { Platform } from "../../brick/platform/platform.ts";
import type { Worker, Workers } from "../../brick/platform/workers.ts";
import type { Calls } from "../../brick/rpc/calls.ts";
import type { BrickNumber } from "../../brick/sizes.ts";
import type { Attachments } from "../../brick/volume/attach/attachments.ts";
import type { Control } from "../control.ts";
import {
  type Path,
  planEvacuation,
  planMove,
  type Served,
  servedVolumes,
} from "../planning/gateway-planner.ts";
import { brickActivityMessage } from "./activity.ts";

/**
 * Carries out the plans of planning/gateway-planner.ts. A brick that drains, stops or has a hung
 * disk *evacuates* its own volumes, all at once. The Raft leader *balances*: it moves one volume
 * at a time, and only while bricks and hosts have been steady for a while.
 */

const lookEveryMs = 20_000;
const betweenMovesMs = 3000;
/** Until a brick comes or goes, the leader tries to move a volume at most this often. */
const restMs = 30 * 60_000;
/** An evacuation does not wait longer to learn where the hosts are. */
const evacuationAskMs = 200;
const evacuateAgainMs = 100;
/** Each handover submits a command, and a brick may have only 128 of those in flight. */
const handoversMax = 64;

interface VolumeMoverDeps {
  readonly platform: Platform;
  readonly workers: Workers;
  readonly calls: Calls;
  readonly self: BrickNumber;
  readonly control: Control;
  readonly attachments: Attachments;
}

/** What the leader remembers of a volume, so that it never moves one back and forth. */
interface Watched {
  readonly homes: string;
  /** When it may move next. */
  dueMs: number;
  /** Where the leader has found or put it. If it is elsewhere, its host has moved it by ALUA. */
  gateway: BrickNumber;
}

export class VolumeMover {
  readonly #deps: VolumeMoverDeps;
  readonly #evacuator: Worker;
  #watched = new Map<string, Watched>();
  /** The bricks that were up at the last look, with their boots and absences. */
  #bricks = "";

  constructor(deps: VolumeMoverDeps) {
    this.#deps = deps;
    const evacuate = async () => ((await this.evacuate()) ? evacuateAgainMs : null);
    this.#evacuator = deps.workers.add("evacuation", evacuate, null);
    deps.workers.add("volume balancing", (worker) => this.#balance(worker), lookEveryMs);
  }

  onState(state: ClusterState): void {
    // A planned stop chooses its own moment.
    if (!state.bricks[this.#deps.self]?.isStopping && this.#mustEvacuate(state))
      this.#evacuator.start(0);
  }

  /** Hands some of this brick's volumes over. Resolves to false if none was left that can go. */
  async evacuate(): Promise<boolean> {
    const { self, control, attachments } = this.#deps;
    if (!this.#mustEvacuate(control.state())) return false;
    const { served } = await this.#survey(evacuationAskMs);
    if (!this.#mustEvacuate(control.state())) return false;
    const moves = planEvacuation(served, self).slice(0, handoversMax);
    await Promise.all(moves.map(({ uuid, to }) => attachments.handOver(uuid, to)));
    return moves.length > 0;
  }

  #mustEvacuate(state: ClusterState): boolean {
    const brick = state.bricks[this.#deps.self];
    if (brick === undefined || !shedsVolumes(brick)) return false;
    return Object.values(state.attachments).some(
      (held) => held.brick === brick.number && isHeld(state, held),
    );
  }

  async #balance(worker: Worker): Promise<number> {
    const { platform, control, attachments } = this.#deps;
    if (!this.#mayBalance()) return lookEveryMs;
    const { served, isComplete } = await this.#survey(brickActivityMessage.timeoutMs);
    if (!isComplete || worker.isStopped || !this.#mayBalance()) return lookEveryMs;
    const nowMs = platform.clock.nowMs();
    this.#watch(served, nowMs + control.timing.stableAfterMs);
    const move = planMove(served, ({ uuid, gateway }) => {
      const watched = this.#watched.get(uuid)!;
      return nowMs >= watched.dueMs && gateway === watched.gateway;
    });
    if (move === null) return lookEveryMs;
    const watched = this.#watched.get(move.uuid)!;
    const epochOf = () => control.state().attachments[move.uuid]?.epoch;
    const epoch = epochOf();
    // A move that fails counts too, or a host that prevents moves would keep all others waiting.
    watched.dueMs = nowMs + restMs;
    attachments.moveOn(move.uuid, move.to);
    await pauseFor(platform.clock, betweenMovesMs);
    if (epochOf() !== epoch) {
      watched.gateway = move.to;
      worker.noteProgress();
    }
    return 0;
  }

  /** While a brick reboots, the others keep its volumes. They would only have to move again. */
  #mayBalance(): boolean {
    const { self, control } = this.#deps;
    const { bricks, settings, attachments, clusterTimeMs } = control.state();
    const all = Object.values(bricks);
    const isOn = control.leader() === self && settings?.balanceVolumes !== false;
    const isAnyAway = all.some(({ status, isStopping, downSinceMs }) =>
      status === "down"
        ? clusterTimeMs - downSinceMs < control.timing.transferAfterMs
        : status === "up" && isStopping,
    );
    const up = isOn && !isAnyAway ? all.filter(({ status }) => status === "up") : [];
    const text = up.map(({ number, boot, absences }) => [number, boot, absences]).join();
    if (text !== this.#bricks) this.#watched.clear();
    this.#bricks = text;
    return up.length > 1 && Object.keys(attachments).length > 0;
  }

  /** A volume whose hosts have changed their portals stays until `steadyMs`. */
  #watch(served: readonly Served[], steadyMs: number): void {
    const entries = served.map((volume): [string, Watched] => {
      const known = this.#watched.get(volume.uuid);
      const homes = `${volume.isUsed} ${volume.homes}`;
      if (known?.homes === homes) return [volume.uuid, known];
      return [
        volume.uuid,
        { homes, gateway: volume.gateway, dueMs: Math.max(steadyMs, known?.dueMs ?? 0) },
      ];
    });
    this.#watched = new Map(entries);
  }

  /** Asks every portal for its hosts. */
  async #survey(timeoutMs: number): Promise<{ served: Served[]; isComplete: boolean }> {
    const { calls, control } = this.#deps;
    const paths = new Map<string, Path[]>();
    const portals = Object.values(control.state().bricks).filter(
      (brick) => isReachable(brick) && !brick.witness,
    );
    const asked = portals.map(async ({ number: brick }) => {
      const activity = await calls.request(brick, brickActivityMessage, {}, timeoutMs);
      for (const { name: host, isLocal, volumes } of activity?.hosts ?? []) {
        for (const uuid of volumes) {
          if (!paths.has(uuid)) paths.set(uuid, []);
          paths.get(uuid)!.push({ brick, host, isLocal });
        }
      }
      return activity?.isPartial === false;
    });
    const isComplete = (await Promise.all(asked)).every(Boolean);
    return { served: servedVolumes(control.state(), paths), isComplete };
  }
}
