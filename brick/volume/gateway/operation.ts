import type { ListNode } from "../../memory/linked-set.ts";
import type { BrickNumber } from "../../sizes.ts";
import type { CommandKind } from "../stats.ts";
import type { Cancellable, VolumeFault, VolumeTask } from "../volume.ts";

/** The fault given to commands that are in flight when their attachment ends. */
export type EndReason = "unavailable" | "deleted";

export function unavailable(reason: string): VolumeFault {
  return { code: "unavailable", reason };
}

export const tooMany = unavailable("too many commands are under way");

export interface Range {
  readonly offsetBytes: number;
  readonly lengthBytes: number;
  /** True if it is written atomically: no read may see only a part of it. */
  readonly whole?: boolean;
}

/** Identifies the portal that received a command, so that a later outage of it can be detected. */
export interface PortalStamp {
  readonly brick: BrickNumber;
  readonly boot: number;
  /** How many times the portal's brick had been marked down when the command began. */
  readonly absences: number;
}

/** Where a command comes from. Commands that the cluster issues itself have no portal. */
export interface Origin {
  readonly task?: VolumeTask | undefined;
  readonly portal?: PortalStamp | undefined;
  /**
   * Set for a forwarded change that may have been delayed in transit. It asks the portal whether
   * the host still waits for the change, and passes null to `done` if so.
   */
  readonly confirm?: ((done: (refusal: VolumeFault | null) => void) => void) | undefined;
}

/** A command at its gateway. It is answered once: on completion, timeout or loss of attachment. */
export abstract class Operation implements Cancellable {
  readonly startMs: number;
  readonly deadlineMs: number;
  readonly task: VolumeTask | null;
  readonly portal: PortalStamp | null;
  answered = false;
  /** The command's node in the in-flight list, until it is answered. */
  admitted: ListNode<Operation> | null = null;

  constructor(startMs: number, deadlineMs: number, { task, portal }: Origin) {
    this.startMs = startMs;
    this.deadlineMs = deadlineMs;
    this.task = task ?? null;
    this.portal = portal ?? null;
  }

  abstract get kind(): CommandKind;

  /** What the unanswered command waits for now, in words. Only slow commands are asked. */
  abstract waitsFor(): string;

  /** Called at the deadline: answers `unavailable`, and cancels the requests in flight. */
  abstract expire(): void;
  /** Fails the command early. Parts that have already committed are not undone. */
  abstract fail(fault: VolumeFault): void;

  cancel(): void {
    this.fail({ code: "cancelled" });
  }
}
