import { assert } from "../assert.ts";
import type { SanitizeMethod, SanitizeRecord, UnitOutcome } from "./unit-record.ts";

/**
 * The sanitize state machine of SBC-3 §4.11:
 *
 *     idle ──sanitizeStart──▶ running ──sanitizeEnd ok──▶ idle
 *                               └──sanitizeEnd failed──▶ failed ──sanitizeStart──▶ running
 *                                                          └──sanitizeExitFailure (AUSE)──▶ idle
 */
export interface Sanitized {
  readonly outcome: UnitOutcome;
  readonly sanitize: SanitizeRecord | null;
}

/** The PROGRESS INDICATION that would mean 100 %. */
export const sanitizeWhole = 65_536;

export function sanitizeStart(
  before: SanitizeRecord | null,
  allowUnrestrictedExit: boolean,
  method: SanitizeMethod,
): Sanitized {
  if (before?.state === "running") return { outcome: "sanitizing", sanitize: before };
  // After a failure in restricted mode, only another sanitize in that mode is allowed.
  if (before !== null && !before.allowUnrestrictedExit && allowUnrestrictedExit) {
    return { outcome: "invalid_field", sanitize: before };
  }
  return done({ state: "running", progress: 0, allowUnrestrictedExit, method });
}

/** Records the progress. Late reports on a sanitize that has ended are ignored. */
export function sanitizeProgress(before: SanitizeRecord | null, progress: number): Sanitized {
  assert(progress >= 0 && progress < sanitizeWhole);
  if (before?.state !== "running" || progress <= before.progress) return done(before);
  return done({ ...before, progress });
}

/** Records that the volume has a new key. The old one must be destroyed before completion. */
export function sanitizeRekeyed(before: SanitizeRecord | null, retiredKey: number): Sanitized {
  assert(isRekeyWanted(before));
  return done({ ...before!, retiredKey });
}

/** Whether a running cryptographic erase still has to give the volume a new key. */
export function isRekeyWanted(sanitize: SanitizeRecord | null | undefined): boolean {
  return (
    sanitize?.state === "running" &&
    sanitize.method === "crypto" &&
    sanitize.retiredKey === undefined
  );
}

export function sanitizeEnd(before: SanitizeRecord | null, ok: boolean): Sanitized {
  if (before?.state !== "running") return done(before);
  // A cryptographic erase cannot complete before the volume has a new key.
  if (ok && isRekeyWanted(before)) return done(before);
  return done(ok ? null : { ...before, state: "failed" });
}

/** EXIT FAILURE MODE. */
export function sanitizeExitFailure(before: SanitizeRecord | null): Sanitized {
  if (before === null) return done(null);
  if (before.state === "running") return { outcome: "sanitizing", sanitize: before };
  if (!before.allowUnrestrictedExit) return { outcome: "invalid_field", sanitize: before };
  return done(null);
}

function done(sanitize: SanitizeRecord | null): Sanitized {
  return { outcome: "done", sanitize };
}
