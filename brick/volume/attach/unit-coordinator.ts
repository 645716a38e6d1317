import {
  brickOf,
  type ClusterState,
  isReachable,
  volumeByUuid,
} from "../../cluster/cluster-state.ts";
import type { UnitChange } from "../../logical-unit/unit-changes.ts";
import type { UnitOutcome } from "../../logical-unit/unit-record.ts";
import { newUnit, type UnitRecord } from "../../logical-unit/unit-record.ts";
import { KeyedTurns } from "../../platform/keyed-turns.ts";
import { backoffMs, pauseFor } from "../../platform/pause.ts";
import type { Platform } from "../../platform/platform.ts";
import type { Calls } from "../../rpc/calls.ts";
import type { BrickNumber } from "../../sizes.ts";
import type { Gateway } from "../gateway/gateway.ts";
import { unavailable } from "../gateway/operation.ts";
import type { SlowCommands } from "../slow-commands.ts";
import type { UnitChanged, UnitWatcher } from "../volume.ts";
import { awaitedBricksText } from "../wait-texts.ts";
import { unitSettleMessage } from "./attach-messages.ts";

/** The polling interval for bricks that have not applied a change. It doubles each time. */
const askAgainMsFirst = 2;
const askAgainMsMax = 50;
/** A brick has 128 commands of the cluster state in flight at most, and hosts may not take all. */
const submitsOfVolumeMax = 4;
const submitsOfProjectMax = 16;

/** `value` is the new version of the volume's SCSI state. `outcome` is the SCSI result, if any. */
export type Submitted =
  | { readonly ok: true; readonly value: number; readonly outcome?: UnitOutcome }
  | { readonly ok: false; readonly fault: { readonly code: string; readonly message: string } };

export interface UnitCoordinatorDeps {
  readonly platform: Platform;
  readonly calls: Calls;
  readonly slow: SlowCommands;
  state(): ClusterState;
  /** Commits a change of the volume's SCSI state through the control plane. */
  submit(uuid: string, change: UnitChange, noticeNext: number): Promise<Submitted>;
  /** The gateway that serves the volume here, if there is one. */
  gateway(uuid: string): Gateway | undefined;
  /** Resolves when the state has changed, or at the deadline. */
  changed(deadlineMs: number): Promise<void>;
}

/** A change of SCSI state that has aborted commands which are still in flight at this portal. */
interface Settling {
  readonly unitVersion: number;
}

interface Watched {
  seen: UnitRecord | undefined;
  readonly watchers: Set<UnitWatcher>;
  readonly settling: Set<Settling>;
}

/**
 * Keeps a volume's shared SCSI state (its unit record) consistent across portals. It submits this
 * brick's changes, notifies the local portal of each change, and reports to other bricks whether a
 * change has settled here, meaning that it is applied and the commands it aborts have drained.
 */
export class UnitCoordinator {
  readonly #deps: UnitCoordinatorDeps;
  readonly #watched = new Map<string, Watched>();
  readonly #volumeTurns = new KeyedTurns(submitsOfVolumeMax);
  readonly #projectTurns = new KeyedTurns(submitsOfProjectMax);

  constructor(deps: UnitCoordinatorDeps) {
    this.#deps = deps;
    deps.calls.handle(unitSettleMessage, (request, reply) => {
      reply(this.#hasSettled(request.uuid, request.unitVersion));
    });
  }

  unit(uuid: string): UnitRecord {
    return this.#deps.state().units[uuid] ?? newUnit;
  }

  watch(uuid: string, watcher: UnitWatcher): { stop(): void } {
    let watched = this.#watched.get(uuid);
    if (watched === undefined) {
      const seen = this.#deps.state().units[uuid];
      watched = { seen, watchers: new Set(), settling: new Set() };
      this.#watched.set(uuid, watched);
    }
    const { watchers } = watched;
    watchers.add(watcher);
    return { stop: () => watchers.delete(watcher) };
  }

  onState(state: ClusterState): void {
    for (const [uuid, watched] of this.#watched) {
      const unit = state.units[uuid];
      if (unit === watched.seen) continue;
      watched.seen = unit;
      if (unit !== undefined) this.#notifyWatchers(watched, unit);
    }
  }

  forget(uuid: string): void {
    this.#watched.delete(uuid);
  }

  /**
   * Resolves with the SCSI outcome once the change is committed and has settled on every reachable
   * brick. After `unavailable` the change may still be committed, and repeating the request waits
   * for it to settle.
   */
  async change(uuid: string, change: UnitChange, deadlineMs: number): Promise<UnitChanged> {
    const { clock } = this.#deps.platform;
    const { noticeNext } = this.unit(uuid);
    const sinceMs = clock.nowMs();
    const submit = () =>
      this.#inTurn(uuid, deadlineMs, () => this.#deps.submit(uuid, change, noticeNext));
    let result = await submit();
    while (!result.ok && result.fault.code === "not_now" && clock.nowMs() < deadlineMs) {
      await this.#deps.changed(deadlineMs);
      result = await submit();
    }
    this.#noteWait(uuid, sinceMs, () => "the Raft leader to commit it");
    // The change itself is invalid, so a retry cannot help.
    if (!result.ok && result.fault.code === "bad_value") {
      return { ok: true, outcome: "invalid_parameter" };
    }
    if (!result.ok || result.outcome === undefined) {
      return { ok: false, fault: unavailable("the unit's state cannot be changed now") };
    }
    const { outcome, value } = result;
    // Wait even if nothing changed: an earlier attempt may not have reached all bricks yet.
    if (outcome === "done" && !(await this.#settleEverywhere(uuid, value, deadlineMs))) {
      return { ok: false, fault: unavailable("the change stands, but has not settled everywhere") };
    }
    return { ok: true, outcome };
  }

  /** Waits until every reachable brick has applied the volume's SCSI state. False on timeout. */
  async settle(uuid: string, limitMs: number): Promise<boolean> {
    const deadlineMs = this.#deps.platform.clock.nowMs() + limitMs;
    return this.#settleEverywhere(uuid, this.unit(uuid).version, deadlineMs);
  }

  #inTurn(uuid: string, deadlineMs: number, submit: () => Promise<Submitted>): Promise<Submitted> {
    const { platform, state } = this.#deps;
    const late = {
      ok: false,
      fault: { code: "limit", message: "its turn came too late" },
    } as const;
    const unlessLate = async () => (platform.clock.nowMs() > deadlineMs ? late : submit());
    const project = volumeByUuid(state(), uuid)?.project ?? "";
    return this.#volumeTurns.run(uuid, () => this.#projectTurns.run(project, unlessLate));
  }

  #noteWait(uuid: string, sinceMs: number, cause: () => string): void {
    const volume = volumeByUuid(this.#deps.state(), uuid)?.name ?? uuid;
    this.#deps.slow.note({ volume, command: "change of SCSI state", sinceMs }, cause);
  }

  #notifyWatchers({ watchers, settling }: Watched, unit: UnitRecord): void {
    const ended = [...watchers].map((watcher) => watcher(unit));
    if (ended.length === 0) return;
    const change = { unitVersion: unit.version };
    settling.add(change);
    void Promise.all(ended).then(() => settling.delete(change));
  }

  #hasSettled(uuid: string, unitVersion: number): boolean {
    if (this.unit(uuid).version < unitVersion) return false;
    for (const change of this.#watched.get(uuid)?.settling ?? []) {
      if (change.unitVersion <= unitVersion) return false;
    }
    return this.#deps.gateway(uuid)?.hasSettled(unitVersion) ?? true;
  }

  async #settleEverywhere(uuid: string, unitVersion: number, deadlineMs: number): Promise<boolean> {
    const { clock } = this.#deps.platform;
    const sinceMs = clock.nowMs();
    // First wait until this brick's cluster state has the new SCSI state. It then lists every brick
    // that may still use the old one, as a brick that starts later gets the new one with its lease.
    while (this.unit(uuid).version < unitVersion) {
      if (clock.nowMs() >= deadlineMs) return false;
      await this.#deps.changed(deadlineMs);
    }
    const waiting = new Map<BrickNumber, number>();
    for (const brick of Object.values(this.#deps.state().bricks)) {
      if (isReachable(brick)) waiting.set(brick.number, brick.boot);
    }
    const request = { uuid, unitVersion };
    for (let attempt = 1; ; attempt += 1) {
      const asked = [...waiting.keys()].map(async (brick) => {
        if (await this.#deps.calls.request(brick, unitSettleMessage, request))
          waiting.delete(brick);
      });
      await Promise.all(asked);
      for (const [number, boot] of waiting) {
        const brick = brickOf(this.#deps.state(), number);
        // A brick that went down or restarted has no commands left to drain.
        if (!isReachable(brick) || brick!.boot !== boot) waiting.delete(number);
      }
      if (waiting.size === 0) return true;
      const late = () => awaitedBricksText(this.#deps.state(), [...waiting.keys()]);
      this.#noteWait(uuid, sinceMs, () => `${late()} to apply it`);
      if (clock.nowMs() >= deadlineMs) return false;
      await pauseFor(clock, backoffMs(attempt, askAgainMsFirst, askAgainMsMax));
    }
  }
}
