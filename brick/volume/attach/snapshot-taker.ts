import {
  type AttachmentRecord,
  type ClusterState,
  isLed,
  type PendingSnapshot,
  type SnapshotKind,
  snapshotById,
  type VolumeRecord,
  volumeByUuid,
} from "../../cluster/cluster-state.ts";
import type { Labels } from "../../cluster/records/labels.ts";
import { pauseFor } from "../../platform/pause.ts";
import type { Platform } from "../../platform/platform.ts";
import type { Calls } from "../../rpc/calls.ts";
import type { BrickNumber } from "../../sizes.ts";
import type { HoldRequest } from "../gateway/answer-hold.ts";
import type { Gateway } from "../gateway/gateway.ts";
import {
  type CutStep,
  cutSteps,
  holdMsMax,
  stepMarginMs,
  volumeCutMessage,
} from "./attach-messages.ts";
import type { Attachments } from "./attachments.ts";
import type { Submitted } from "./unit-coordinator.ts";

/** The control-plane commands that begin a snapshot and then commit or abort it. */
export type SnapshotCommand =
  | {
      readonly type: "beginSnapshot";
      /** 32 hex digits. Requests are idempotent: the same id always means the same snapshot. */
      readonly id: string;
      readonly name: string;
      readonly kind: SnapshotKind;
      readonly uuids: string[];
      readonly by: { readonly brick: BrickNumber; readonly boot: number };
    }
  | {
      readonly type: "endSnapshot";
      readonly id: string;
      readonly generation: number;
      readonly ok: boolean;
    };

export interface SnapshotRequest {
  /** The snapshot's id: 32 hex digits. */
  readonly id: string;
  /** The snapshot's name, or empty for a journal's recovery point and for a clone. */
  readonly name: string;
  readonly kind: SnapshotKind;
  readonly uuids: readonly string[];
  readonly labels?: Labels;
  /** The id of the selector schedule that takes it. */
  readonly schedule?: string;
  /** For a clone: submits the command that turns the pending snapshot into the new volume. */
  readonly commit?: (generation: number) => Promise<Submitted>;
  /** The project whose user asks for it. */
  readonly scope?: string | undefined;
}

/** `fault` is the control plane's refusal, or `unavailable` if a retry may succeed. */
export type SnapshotTaken =
  | { readonly ok: true }
  | { readonly ok: false; readonly fault: { readonly code: string; readonly message: string } };

export interface SnapshotTakerDeps {
  readonly platform: Platform;
  readonly calls: Calls;
  readonly self: BrickNumber;
  readonly attachments: Attachments;
  boot(): number;
  state(): ClusterState;
  /** Submits a command to the control plane. `beginSnapshot` returns the new generation number. */
  submit(command: SnapshotCommand): Promise<Submitted>;
  /** Resolves when the state has changed, or at the deadline. */
  changed(deadlineMs: number): Promise<void>;
}

/** A failed snapshot is retried for this long. */
const takeMsMax = 10_000;
const againMs = 50;
/**
 * How long gateways may delay their replies to hosts in the first attempt. It doubles after each
 * attempt that times out, up to `holdMsMax`, so on slow bricks a snapshot takes longer but
 * succeeds.
 */
const holdMsFirst = 500;

/**
 * Takes crash-consistent snapshots of one or several volumes while initiators keep writing:
 *
 * 1. The cluster state records the snapshot and the volumes' new generation.
 * 2. Every gateway stops acknowledging writes (the hold).
 * 3. Every shard of the volumes logs the new generation (the cut).
 * 4. Every gateway confirms that its hold has lasted until now, and releases its answers.
 * 5. The cluster state marks the snapshot ready.
 *
 * No host learns of a write between steps 2 and 4. So no write in the snapshot can depend on a
 * write that the snapshot lacks.
 */
export class SnapshotTaker {
  readonly #deps: SnapshotTakerDeps;
  /** The newest request in flight for each snapshot id, and for each volume that is cloned. */
  readonly #taking = new Map<string, Promise<SnapshotTaken>>();

  constructor(deps: SnapshotTakerDeps) {
    this.#deps = deps;
    deps.calls.handle(volumeCutMessage, (request, reply) => {
      const gateway = deps.attachments.serving(request.uuid, request.epoch);
      if (gateway === undefined) reply(false);
      else void this.#step(gateway, request).then(reply);
    });
  }

  /**
   * A repeated request waits for the earlier one, since concurrent attempts could both fail. Clones
   * of one volume queue too, so that none runs out of time while the others have their turns.
   */
  take(request: SnapshotRequest): Promise<SnapshotTaken> {
    const id = request.kind === "clone" ? `clone of ${request.uuids[0]}` : request.id;
    const begin = () => this.#take(request);
    const taken = this.#taking.get(id)?.then(begin) ?? begin();
    this.#taking.set(id, taken);
    return taken.finally(() => {
      if (this.#taking.get(id) === taken) this.#taking.delete(id);
    });
  }

  async #take({ commit, ...request }: SnapshotRequest): Promise<SnapshotTaken> {
    const { platform, submit, self, boot } = this.#deps;
    let deadlineMs = platform.clock.nowMs() + takeMsMax;
    let holdMs = holdMsFirst;
    const by = { brick: self, boot: boot() };
    for (;;) {
      let obstacle = await this.#whenServed(request.uuids, deadlineMs);
      if (obstacle === null) {
        const begun = await submit({
          type: "beginSnapshot",
          ...request,
          uuids: [...request.uuids],
          by,
        });
        if (!begun.ok && begun.fault.code !== "not_now") return begun;
        const begunMs = platform.clock.nowMs();
        const outcome = begun.ok
          ? await this.#finish(request.id, { generation: begun.value, holdMs }, deadlineMs, commit)
          : begun.fault.message;
        const { kind, name } = request;
        if (typeof outcome !== "string") {
          platform.trace("snapshot.ended", { kind, name, ok: outcome.ok });
          return outcome;
        }
        platform.trace("snapshot.retry", { kind, name, why: outcome });
        obstacle = outcome;
        if (platform.clock.nowMs() - begunMs >= holdMs && holdMs < holdMsMax) {
          holdMs *= 2;
          deadlineMs = Math.max(deadlineMs, platform.clock.nowMs() + holdMs);
        }
      }
      if (platform.clock.nowMs() >= deadlineMs) {
        // Strip the control plane's own "cannot take ..." prefix, so that it does not appear twice.
        const why = obstacle.replace(/^cannot take .*?: /, "");
        const message = `cannot take ${snapshotText(request)}: ${why}; try again`;
        return { ok: false, fault: { code: "unavailable", message } };
      }
      await pauseFor(platform.clock, againMs);
    }
  }

  /** Commits or aborts the snapshot. Returns the result, or the reason for another attempt. */
  async #finish(
    id: string,
    { generation, holdMs }: HoldRequest,
    deadlineMs: number,
    commit: SnapshotRequest["commit"],
  ): Promise<SnapshotTaken | string> {
    const cut = await this.#whenKnown(id, generation, deadlineMs);
    if (cut === "ready") return { ok: true };
    const obstacle = cut === null ? "this brick hears no news" : await this.#cut(cut, holdMs);
    const ok = obstacle === null;
    if (ok && commit !== undefined) {
      const made = await commit(generation);
      if (made.ok) return { ok: true };
      await this.#deps.submit({ type: "endSnapshot", id, generation, ok: false });
      return made.fault.code === "stale" ? made.fault.message : made;
    }
    const ended = await this.#deps.submit({ type: "endSnapshot", id, generation, ok });
    return obstacle ?? (ended.ok ? { ok: true } : ended.fault.message);
  }

  #step(gateway: Gateway, { step, generation, holdMs }: CutOf): Promise<boolean> {
    const volume = gateway.attached.record.name;
    this.#deps.platform.trace("snapshot.step", { volume, step, generation });
    switch (step) {
      case "hold":
        return gateway.cut.hold({ generation, holdMs });
      case "cut":
        return gateway.cut.cutShards(generation).then(() => true);
      case "confirm":
        return Promise.resolve(gateway.cut.confirm(generation));
    }
  }

  /** Waits until every volume is served. Returns null, or the obstacle at the deadline. */
  async #whenServed(uuids: readonly string[], deadlineMs: number): Promise<string | null> {
    const { platform, state, attachments, changed } = this.#deps;
    for (;;) {
      const volumes = uuids.flatMap((uuid) => volumeByUuid(state(), uuid) ?? []);
      // All are requested at once: one after the other, a large group would outlast the deadline.
      const [waiting] = volumes.filter(({ uuid }) => attachments.locateOrAttach(uuid) === null);
      const unled = volumes.find((volume) => !isWhollyLed(state(), volume));
      if (waiting === undefined && unled === undefined) return null;
      if (platform.clock.nowMs() >= deadlineMs) {
        return waiting === undefined
          ? `a part of volume ${unled!.name} is not available`
          : `no brick serves volume ${waiting.name}`;
      }
      await changed(deadlineMs);
    }
  }

  /** Waits until this brick's state shows the pending snapshot. Returns null on timeout. */
  async #whenKnown(
    id: string,
    generation: number,
    deadlineMs: number,
  ): Promise<PendingSnapshot | "ready" | null> {
    const { platform, state, changed } = this.#deps;
    for (;;) {
      if (snapshotById(state(), id) !== undefined) return "ready";
      const cut = state().pendingSnapshots[id];
      const known = Object.values(cut?.volumes ?? {})[0]?.generation ?? 0;
      if (cut !== undefined && known >= generation) return cut;
      if (platform.clock.nowMs() >= deadlineMs) return null;
      await changed(deadlineMs);
    }
  }

  /** Has all gateways delay replies, start the new generation and confirm. Null on success. */
  async #cut({ volumes }: PendingSnapshot, holdMs: number): Promise<string | null> {
    // Use the same gateways for all steps: one that takes over midway has not delayed its replies.
    const state = this.#deps.state();
    const held = Object.keys(volumes).map((uuid) => ({ uuid, at: state.attachments[uuid] }));
    for (const step of cutSteps) {
      const asked = held.map(async ({ uuid, at }) => {
        const { generation } = volumes[uuid]!;
        const name = volumeByUuid(state, uuid)?.name ?? uuid;
        if (at === undefined) return `no brick serves volume ${name}`;
        const isDone = await this.#ask(at, { step, uuid, generation, holdMs });
        return isDone
          ? null
          : `brick ${at.brick} could not record it in volume ${name} within ${holdMs} ms, as happens when processors or disks are overloaded`;
      });
      const obstacle = (await Promise.all(asked)).find((text) => text !== null);
      if (obstacle !== undefined) return obstacle;
    }
    return null;
  }

  async #ask(
    { brick, epoch }: AttachmentRecord,
    request: CutOf & { uuid: string },
  ): Promise<boolean> {
    const { calls } = this.#deps;
    const timeoutMs = request.holdMs + stepMarginMs;
    return (
      (await calls.request(brick, volumeCutMessage, { ...request, epoch }, timeoutMs)) === true
    );
  }
}

/** How messages call a snapshot that is being taken. */
export function snapshotText({ kind, name }: Pick<SnapshotRequest, "kind" | "name">): string {
  if (kind === "clone") return "the snapshot for the clone";
  return kind === "recoveryPoint" ? "a recovery point" : `snapshot ${name}`;
}

interface CutOf extends HoldRequest {
  readonly step: CutStep;
}

/** Whether every shard of the volume has a primary that is up. */
export function isWhollyLed(state: ClusterState, { shards }: VolumeRecord): boolean {
  return shards.every((shard) => isLed(state, state.shards[shard]!));
}
