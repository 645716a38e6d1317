import {
  type AttachmentRecord,
  brickOf,
  type ClusterState,
  isHeld,
  isReachable,
  type VolumeRecord,
  volumeByUuid,
} from "../../cluster/cluster-state.ts";
import { shedsVolumes } from "../../cluster/placement/bypass.ts";
import { mirrorOf, uuidsOf } from "../../cluster/records/mirrors.ts";
import { pauseFor } from "../../platform/pause.ts";
import type { Platform } from "../../platform/platform.ts";
import type { TraceFields, TraceName } from "../../platform/traces.ts";
import type { Calls } from "../../rpc/calls.ts";
import type { BrickNumber } from "../../sizes.ts";
import type { Gateway } from "../gateway/gateway.ts";
import type { EndReason } from "../gateway/operation.ts";
import type { VolumePort } from "../volume.ts";
import { volumeMoveMessage } from "./attach-messages.ts";
import type { Submitted } from "./unit-coordinator.ts";

/** The control-plane command that creates or moves an attachment. */
export interface AttachCommand {
  readonly type: "attach";
  readonly uuid: string;
  readonly brick: BrickNumber;
  readonly boot: number;
  readonly expectEpoch: number;
  readonly by: { readonly brick: BrickNumber; readonly boot: number };
  /** In a handover: the volumes that this brick has stopped serving, all those of a mirror. */
  readonly stopped?: readonly string[];
}

export interface AttachmentsDeps {
  readonly platform: Platform;
  readonly calls: Calls;
  readonly self: BrickNumber;
  boot(): number;
  state(): ClusterState;
  submit(command: AttachCommand): Promise<Submitted>;
  leaseValid(): boolean;
  /** Whether this brick may start serving the volume: it has the current key and no old one. */
  isReady(volume: VolumeRecord): boolean;
  /** Whether this brick may go on serving the volume. */
  hasKey(volume: VolumeRecord): boolean;
  makeGateway(volume: VolumeRecord, epoch: number): Gateway;
  /** Called when an attachment may have moved. */
  wake(): void;
}

/** The delay before a refused attachment is requested again. */
export const attachAgainMs = 100;
/** How long a handover waits for the commands in flight to drain. */
const handOverMsMax = 2000;
const handOverPollMs = 5;

/**
 * Only one gateway may serve a volume at a time: the one that holds its attachment in the cluster
 * state. This class acquires attachments on demand, hands them over, and owns their gateways.
 */
export class Attachments {
  readonly #deps: AttachmentsDeps;
  /** The local gateways, keyed by volume uuid. Each serves a single attachment epoch. */
  readonly #gateways = new Map<string, Gateway>();
  /** Volumes whose attachment is being requested, or was requested within `attachAgainMs`. */
  readonly #attaching = new Set<string>();
  /** Volumes that are being handed over. Their gateways accept no new commands. */
  readonly #handingOver = new Set<string>();
  /** Attachment epochs that a newer one has superseded, even if the cluster state lags behind. */
  readonly #fenced = new Set<number>();
  #closed = false;

  constructor(deps: AttachmentsDeps) {
    this.#deps = deps;
    deps.calls.handle(volumeMoveMessage, (request) => {
      const held = deps.state().attachments[request.uuid];
      if (held?.epoch !== request.epoch) return;
      // The portal repeats its request until the volume has moved.
      if (this.#gateways.get(request.uuid)?.attached.throttle.delaysMove) return;
      if (this.#isMine(held, held.epoch)) void this.handOver(request.uuid, request.to);
    });
  }

  /**
   * Finds the volume's gateway, local or remote. If none, requests an attachment and returns null.
   */
  locateOrAttach(uuid: string): { gateway: Gateway } | { at: AttachmentRecord } | null {
    const held = this.#deps.state().attachments[uuid];
    const gateway = this.local(uuid);
    if (gateway !== undefined) return { gateway };
    const mine = held !== undefined && held.brick === this.#deps.self;
    if (held !== undefined && !mine && this.answers(held)) return { at: held };
    if (!mine || held.boot !== this.#deps.boot() || this.#fenced.has(held.epoch)) {
      this.#attach(uuid, held);
    }
    return null;
  }

  /** The volume's local gateway. Undefined if it is attached elsewhere or is being handed over. */
  local(uuid: string): Gateway | undefined {
    const held = this.#deps.state().attachments[uuid];
    let gateway = this.#gateways.get(uuid);
    if (held === undefined || !this.#isMine(held, held.epoch) || this.#fenced.has(held.epoch)) {
      return undefined;
    }
    if (this.#handingOver.has(uuid)) return undefined;
    if (gateway !== undefined && gateway.epoch !== held.epoch) {
      this.#end(uuid, "unavailable");
      gateway = undefined;
    }
    if (gateway === undefined && !this.#closed) {
      const volume = volumeByUuid(this.#deps.state(), uuid);
      if (volume === undefined || !this.#deps.isReady(volume)) return undefined;
      gateway = this.#deps.makeGateway(volume, held.epoch);
      this.#gateways.set(uuid, gateway);
      this.#trace("attachment.begun", uuid, { epoch: held.epoch });
    }
    return gateway;
  }

  /**
   * The gateway of that epoch, for a forwarded command. Other bricks keep forwarding here while
   * this brick holds the attachment, so if its epoch is unusable, a new one is requested now.
   */
  serving(uuid: string, epoch: number): Gateway | undefined {
    const found = this.locateOrAttach(uuid);
    const gateway = found !== null && "gateway" in found ? found.gateway : undefined;
    return gateway?.epoch === epoch ? gateway : undefined;
  }

  /** The volume's gateway here, even while it is being handed over. */
  existing(uuid: string): Gateway | undefined {
    return this.#gateways.get(uuid);
  }

  ofBranch(branch: number): Gateway | undefined {
    for (const gateway of this.#gateways.values()) {
      if (gateway.attached.record.branch === branch) return gateway;
    }
    return undefined;
  }

  answers(held: AttachmentRecord): boolean {
    return isHeld(this.#deps.state(), held);
  }

  /** Whether the attachment with this epoch is still held. */
  stands(uuid: string, epoch: number): boolean {
    const held = this.#deps.state().attachments[uuid];
    return held?.epoch === epoch && this.answers(held);
  }

  isServed(uuid: string): boolean {
    const held = this.#deps.state().attachments[uuid];
    return held !== undefined && this.answers(held);
  }

  /** For ALUA: the access state of the port on each brick that is not failed or removed. */
  ports(uuid: string): VolumePort[] {
    const state = this.#deps.state();
    const { self } = this.#deps;
    // If no brick serves the volume, report this port as optimized: a command would attach it here.
    const optimized = this.isServed(uuid) ? state.attachments[uuid]!.brick : self;
    return Object.values(state.bricks)
      .filter(({ status }) => status !== "removed" && status !== "failed")
      .map((brick) => ({
        targetPort: brick.number,
        state: !isReachable(brick)
          ? "unavailable"
          : brick.number === optimized
            ? "optimized"
            : "nonOptimized",
      }));
  }

  /** Takes the next step towards serving the volume on brick `to`; true once it is served there. */
  moveOn(uuid: string, to: BrickNumber): boolean {
    const { self, boot, calls, state } = this.#deps;
    const held = state().attachments[uuid];
    const successor = brickOf(state(), to);
    if (successor === undefined || !isReachable(successor)) return false;
    if (held?.brick === to && held.boot === successor.boot) return true;
    if (shedsVolumes(successor)) return false;
    if (held !== undefined && this.answers(held)) {
      const body = volumeMoveMessage.request.encode({ uuid, epoch: held.epoch, to });
      calls.tell(held.brick, volumeMoveMessage, body);
    } else {
      const by = { brick: self, boot: boot() };
      this.#requestAttach(uuid, {
        brick: to,
        boot: successor.boot,
        expectEpoch: held?.epoch ?? 0,
        by,
      });
    }
    return false;
  }

  onState(state: ClusterState): void {
    for (const [uuid, gateway] of this.#gateways) {
      const volume = volumeByUuid(state, uuid);
      if (volume === undefined) this.#end(uuid, "deleted");
      // Fence the epoch: a new gateway under the same epoch would reuse sequence numbers.
      else if (!this.#deps.hasKey(volume)) this.onFenced(gateway.epoch);
      // The volume was rolled back.
      else if (volume.branch !== gateway.attached.branch) this.onFenced(gateway.epoch);
      else if (!this.#isMine(state.attachments[uuid], gateway.epoch))
        this.#end(uuid, "unavailable");
      else gateway.attached.onState(volume);
    }
    this.#forgetFenced(state);
  }

  /** Forgets fenced epochs that no attachment uses. That is safe, as epochs are never reused. */
  #forgetFenced({ attachments }: ClusterState): void {
    if (this.#fenced.size === 0) return;
    const held = new Set(Object.values(attachments).map(({ epoch }) => epoch));
    for (const epoch of this.#fenced) if (!held.has(epoch)) this.#fenced.delete(epoch);
  }

  onFenced(epoch: number): void {
    this.#deps.platform.trace("attachment.fenced", { epoch });
    this.#fenced.add(epoch);
    for (const [uuid, gateway] of this.#gateways) {
      if (gateway.epoch === epoch) this.#end(uuid, "unavailable");
    }
  }

  close(): void {
    this.#closed = true;
    for (const uuid of [...this.#gateways.keys()]) this.#end(uuid, "unavailable");
  }

  #isMine(held: AttachmentRecord | undefined, epoch: number): boolean {
    const { self, boot } = this.#deps;
    return held?.brick === self && held.boot === boot() && held.epoch === epoch;
  }

  #attach(uuid: string, held: AttachmentRecord | undefined): void {
    if (!this.#deps.leaseValid()) return;
    const volume = volumeByUuid(this.#deps.state(), uuid);
    // Leave the volume to a brick that can serve it.
    if (volume === undefined || !this.#deps.isReady(volume)) return;
    const me = { brick: this.#deps.self, boot: this.#deps.boot() };
    this.#requestAttach(uuid, { ...me, expectEpoch: held?.epoch ?? 0, by: me });
  }

  #requestAttach(uuid: string, command: Omit<AttachCommand, "type" | "uuid">): void {
    if (this.#attaching.has(uuid) || this.#closed) return;
    this.#attaching.add(uuid);
    this.#trace("attachment.asked", uuid, { to: command.brick });
    void this.#deps.submit({ type: "attach", uuid, ...command }).then(() => {
      this.#deps.platform.clock.after(attachAgainMs, () => this.#attaching.delete(uuid));
      this.#deps.wake();
    });
  }

  /** Stops accepting commands, drains those in flight, and moves the volume or its mirror. */
  async handOver(uuid: string, to: BrickNumber): Promise<void> {
    if (this.#handingOver.has(uuid) || this.#closed) return;
    const mirror = mirrorOf(this.#deps.state(), uuid);
    const stopped = mirror === undefined ? [uuid] : uuidsOf(mirror);
    if (stopped.some((moving) => this.#handingOver.has(moving))) return;
    for (const moving of stopped) this.#handingOver.add(moving);
    this.#trace("attachment.moving", uuid, { to });
    const { clock } = this.#deps.platform;
    const untilMs = clock.nowMs() + handOverMsMax;
    const isBusy = () => stopped.some((moving) => this.#gateways.get(moving)?.isIdle() === false);
    while (isBusy() && clock.nowMs() < untilMs) await pauseFor(clock, handOverPollMs);
    const { attachments } = this.#deps.state();
    const held = attachments[uuid];
    const successor = brickOf(this.#deps.state(), to);
    if (held !== undefined && this.#isMine(held, held.epoch) && isReachable(successor)) {
      const { brick, boot, epoch: expectEpoch } = held;
      const by = { brick, boot };
      const there = { brick: to, boot: successor!.boot, stopped };
      const moved = await this.#deps.submit({ type: "attach", uuid, ...there, expectEpoch, by });
      // Unless the move was definitely refused, the successor may already serve the volume, even if
      // this brick's state does not show it yet.
      if (moved.ok || moved.fault.code === "unavailable") {
        for (const moving of stopped) this.onFenced(attachments[moving]?.epoch ?? expectEpoch);
      }
      await pauseFor(clock, attachAgainMs);
    }
    for (const moving of stopped) this.#handingOver.delete(moving);
    this.#deps.wake();
  }

  #end(uuid: string, reason: EndReason): void {
    const gateway = this.#gateways.get(uuid);
    this.#gateways.delete(uuid);
    gateway?.end(reason);
    this.#trace("attachment.ended", uuid, { epoch: gateway?.epoch });
  }

  #trace(name: TraceName, uuid: string, fields: TraceFields): void {
    const volume = volumeByUuid(this.#deps.state(), uuid)?.name ?? uuid;
    this.#deps.platform.trace(name, { volume, ...fields });
  }
}
