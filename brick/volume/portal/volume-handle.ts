import type { VolumeRecord } from "../../cluster/cluster-state.ts";
import type { AccessRecord } from "../../cluster/records/initiator-records.ts";
import type { UnitChange } from "../../logical-unit/unit-changes.ts";
import type { UnitRecord } from "../../logical-unit/unit-record.ts";
import type { Attachments } from "../attach/attachments.ts";
import type { UnitCoordinator } from "../attach/unit-coordinator.ts";
import type { ForwardClient } from "../forward/forward-client.ts";
import { type PortalStamp, unavailable } from "../gateway/operation.ts";
import type { VolumeStats } from "../stats.ts";
import type {
  UnitChanged,
  UnitWatcher,
  Volume,
  VolumeDone,
  VolumeFault,
  VolumeInfo,
  VolumePort,
  VolumeSpace,
  VolumeTask,
} from "../volume.ts";
import {
  commandBytes,
  type VolumeCommand,
  VolumeCommands,
  type VolumeResult,
} from "../volume-command.ts";

/** What all volumes of one portal share. */
export interface VolumeHandleDeps {
  readonly attachments: Attachments;
  readonly forward: ForwardClient;
  readonly units: UnitCoordinator;
  readonly stats: VolumeStats;
  /** This portal's current boot number and outage count, which each new command records. */
  readonly portal: PortalStamp;
  nowMs(): number;
  /** The deadline for a command that begins now. */
  deadlineMs(): number;
  /** Resolves when the cluster state or an attachment may have changed, or at the deadline. */
  changed(deadlineMs: number): Promise<void>;
  /** Brings the cluster state up to date; false when the control plane does not answer. */
  refresh(): Promise<boolean>;
  space(volume: VolumeRecord): VolumeSpace;
  /** Reports a command that no local gateway has taken since `sinceMs`, if that is long ago. */
  noteWaitForGateway(uuid: string, sinceMs: number): void;
  isOpen(uuid: string): boolean;
  volumeNow(uuid: string): VolumeRecord | undefined;
  isClosedToHosts(uuid: string): boolean;
}

/** A portal's handle for one volume, whether the volume's gateway is on this brick or another. */
export class VolumeHandle extends VolumeCommands<VolumeTask> implements Volume {
  record: VolumeRecord;
  readonly #deps: VolumeHandleDeps;

  constructor(deps: VolumeHandleDeps, record: VolumeRecord) {
    super();
    this.#deps = deps;
    this.record = record;
  }

  get info(): VolumeInfo {
    return this.record;
  }

  /** Runs the command on the local gateway or forwards it. Waits while the volume has none. */
  run(command: VolumeCommand, task?: VolumeTask): Promise<VolumeResult> {
    const { uuid, sizeBytes } = this.record;
    const { portal } = this.#deps;
    if (task !== undefined) task.step = task.step === null ? "first" : "later";
    const place = this.#deps.attachments.locateOrAttach(uuid);
    if (place !== null && "gateway" in place) return place.gateway.run(command, { task, portal });
    if (command.offsetBytes + commandBytes(command) > sizeBytes) {
      return Promise.resolve(failed({ code: "out_of_range", sizeBytes }));
    }
    return this.#runElsewhere(command, { task, portal });
  }

  async #runElsewhere(
    command: VolumeCommand,
    origin: { task: VolumeTask | undefined; portal: PortalStamp },
  ): Promise<VolumeResult> {
    const deps = this.#deps;
    const { uuid } = this.record;
    const { task, portal } = origin;
    const sinceMs = deps.nowMs();
    const deadlineMs = deps.deadlineMs();
    while (deps.nowMs() < deadlineMs) {
      if (!deps.isOpen(uuid)) return failed({ code: "deleted" });
      if (task?.cancelled) return failed({ code: "cancelled" });
      const place = deps.attachments.locateOrAttach(uuid);
      if (place !== null && "gateway" in place) return place.gateway.run(command, origin);
      if (place !== null) {
        deps.stats.forwarded += 1;
        const target = { at: place.at, uuid, task, portal };
        const result = await deps.forward.run(target, command);
        if (result !== "elsewhere") return result;
        // The news of the move may have come before this answer.
        if (!deps.attachments.stands(uuid, place.at.epoch)) continue;
      }
      deps.noteWaitForGateway(uuid, sinceMs);
      if (!task?.cancelled) await deps.changed(deadlineMs);
    }
    return failed(unavailable("no gateway serves the volume"));
  }

  unit(): UnitRecord {
    return this.#deps.units.unit(this.record.uuid);
  }

  /**
   * See `Volume.changeUnit`. Fails with `unavailable` if a reachable brick has not applied the
   * change by the deadline. The change may still be committed, and repeating it is safe.
   */
  async changeUnit(change: UnitChange): Promise<UnitChanged> {
    const deps = this.#deps;
    const { uuid } = this.record;
    const changed = await deps.units.change(uuid, change, deps.deadlineMs());
    return deps.isOpen(uuid) ? changed : failed({ code: "deleted" });
  }

  async freshUnit(): Promise<{ ok: true; unit: UnitRecord } | { ok: false; fault: VolumeFault }> {
    if (await this.#deps.refresh()) return { ok: true, unit: this.unit() };
    return { ok: false, fault: unavailable("the control plane does not answer") };
  }

  watchUnit(watcher: UnitWatcher): { stop(): void } {
    return this.#deps.units.watch(this.record.uuid, watcher);
  }

  ports(): readonly VolumePort[] {
    return this.#deps.attachments.ports(this.record.uuid);
  }

  async moveTo(targetPort: number): Promise<VolumeDone> {
    const deps = this.#deps;
    const { uuid } = this.record;
    const deadlineMs = deps.deadlineMs();
    while (deps.isOpen(uuid)) {
      if (deps.attachments.moveOn(uuid, targetPort)) return { ok: true };
      if (deps.nowMs() >= deadlineMs) {
        return failed(unavailable("the volume does not move there"));
      }
      await deps.changed(deadlineMs);
    }
    return failed({ code: "deleted" });
  }

  space(): VolumeSpace {
    return this.#deps.space(this.record);
  }

  grantOf(host: string): AccessRecord | "open" | "none" {
    // `record` is updated only after the unit's watchers have run, and they may start commands.
    const { access, open, loopback } = this.#deps.volumeNow(this.record.uuid) ?? this.record;
    return access[host] ?? (open || loopback ? "open" : "none");
  }

  isClosedToHosts(): boolean {
    return this.#deps.isClosedToHosts(this.record.uuid);
  }
}

function failed(fault: VolumeFault): { ok: false; fault: VolumeFault } {
  return { ok: false, fault };
}
