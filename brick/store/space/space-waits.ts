import type { Segments } from "../../log/segments.ts";
import { pauseFor } from "../../platform/pause.ts";
import { type Clock, isNoSpace, type WithSpace } from "../../platform/platform.ts";
import type { StartupReserve } from "./startup-reserve.ts";

/** How often a refused write is tried again. */
const retryMs = 1000;
/** The pause after space was freed for a write. ZFS and btrfs do not give it back at once. */
const freedMs = 100;

interface SpaceWaitsDeps {
  readonly clock: Clock;
  readonly segments: Segments;
  readonly startupReserve: StartupReserve;
  /** Called when the brick may have become full. */
  changed(): void;
}

/**
 * Preallocation promises nothing on ZFS, under a quota or snapshot of btrfs, or on a thin volume.
 * So any write or flush may find no space, also one that the store cannot do without. That write
 * waits here, unacknowledged. Meanwhile the brick is full, so the others go on without it.
 */
export function spaceWaits(deps: SpaceWaitsDeps): WithSpace {
  const { clock, segments, startupReserve, changed } = deps;
  return async (change) => {
    let endRefusal: (() => void) | undefined;
    try {
      for (;;) {
        try {
          return await change();
        } catch (error) {
          if (!isNoSpace(error)) throw error;
          endRefusal ??= segments.noteRefusedWrite(error);
        }
        changed();
        await pauseFor(clock, (await startupReserve.lend()) ? freedMs : retryMs);
      }
    } finally {
      endRefusal?.();
    }
  };
}
