import type { Control } from "../control.ts";

/**
 * A credential is often used right after it was made, at a brick that has not heard of it yet. So a
 * brick catches up with the leader once before it refuses one. Strangers can cause that, so all
 * callers share one question to the leader at a time, and the keepalives that carry the questions
 * have a rate limit (membership/keepalive-sender.ts).
 */

const catchUpMsMax = 2000;

export const noContactText = "this brick has no contact with the cluster; try again";

/** Resolves to true once the state has all that was committed before the call, else to false. */
export type CatchUp = () => Promise<boolean>;

export function sharedCatchUp(control: Pick<Control, "refresh">): CatchUp {
  let running = Promise.resolve(true);
  let next: Promise<boolean> | null = null;
  // A caller waits for the next question, since the running one may be older than its credential.
  return () =>
    (next ??= running.then(() => {
      next = null;
      running = control.refresh(catchUpMsMax);
      return running;
    }));
}
