import { serialAdd } from "../wire/serial32.ts";
import type { Session } from "./session-state.ts";

/** Delivers requests in CmdSN order (RFC 7143 §4.2.2.1). */

/** Runs the requests that arrived early and are now due, up to the next gap in CmdSN. */
export function releaseHeld(session: Session): void {
  for (;;) {
    const action = session.held.get(session.expCmdSn);
    if (action === undefined) return;
    session.held.delete(session.expCmdSn);
    session.expCmdSn = serialAdd(session.expCmdSn, 1);
    action();
  }
}

/** Treats a missing request as received, so that it is ignored if it arrives later. */
export function countAsReceived(session: Session, cmdSn: number): void {
  if (session.held.has(cmdSn)) return;
  // The request's slot in the command window is freed as soon as its turn comes.
  session.held.set(cmdSn, () => {
    session.maxCmdSn = serialAdd(session.maxCmdSn, 1);
  });
  releaseHeld(session);
}
