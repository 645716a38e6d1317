import type { ListNode } from "../../memory/linked-set.ts";
import type { BrickNumber } from "../../sizes.ts";
import type { Cancellable, VolumeFault, VolumeTask } from "../volume.ts";

/** Why operations end when an attachment does. */
export type EndReason = "unavailable" | "deleted";

export function unavailable(reason: string): VolumeFault {
  return { code: "unavailable", reason };
}

/** The portal at which a command came in, as it was when the command began there. */
export interface PortalStamp {
  readonly brick: BrickNumber;
  readonly boot: number;
  /** `absences` of the brick's record. */
  readonly absences: number;
}

/** Where a command comes from; one without a portal is the gateway's own work. */
export interface Origin {
  readonly task?: VolumeTask | undefined;
  readonly portal?: PortalStamp | undefined;
  /**
   * Set for a change that may have been long on its way from another portal. Asks that portal
   * whether the host still waits for it; `done` gets null if so.
   */
  readonly confirm?: ((done: (refusal: VolumeFault | null) => void) => void) | undefined;
}

/**
 * One command at its gateway. It is answered once: at its end, its deadline or the attachment's
 * end.
 */
export abstract class Operation implements Cancellable {
  readonly startMs: number;
  readonly deadlineMs: number;
  readonly task: VolumeTask | null;
  readonly portal: PortalStamp | null;
  answered = false;
  /** Its place among the commands in flight, until it is answered. */
  admitted: ListNode<Operation> | null = null;

  constructor(startMs: number, deadlineMs: number, { task, portal }: Origin) {
    this.startMs = startMs;
    this.deadlineMs = deadlineMs;
    this.task = task ?? null;
    this.portal = portal ?? null;
  }

  /** Its deadline has passed: answers `unavailable`, and ends what it has sent after that. */
  abstract expire(): void;
  /** Ends the command early. Parts that have landed stay. */
  abstract fail(fault: VolumeFault): void;

  cancel(): void {
    this.fail({ code: "cancelled" });
  }
}
