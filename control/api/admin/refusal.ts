import type { z } from "zod";
import { backoffMs, pauseFor } from "../../../brick/platform/pause.ts";
import type { Clock } from "../../../brick/platform/platform.ts";
import { noQuorumText } from "../../health/quorum.ts";
import type { BrickNode } from "../../node/brick-node.ts";
import type { CommandFault } from "../../state/command-result.ts";
import { listText } from "../../state/counted-text.ts";
import { type WrongValue, wrongValuesIn, wrongValuesText } from "../../state/wrong-values.ts";
import type { AdminFault, AdminFaultCode, AdminReply } from "../api.ts";

/**
 * Ends a request with a fault. Nearly every step of a route can be refused, and none recovers from
 * that. So routes throw this, and only their caller turns it into a reply, with `replyOf`.
 */
export class Refusal extends Error {
  readonly code: AdminFaultCode;
  readonly askAnother: true | undefined;

  constructor(code: AdminFaultCode, message: string, askAnother?: true) {
    super(message);
    this.code = code;
    this.askAnother = askAnother;
  }
}

/** Fields of the request do not fit the route's schema. */
export class WrongValuesRefusal extends Refusal {
  readonly wrongValues: WrongValue[];

  constructor(error: z.ZodError, input: unknown, hidden: ReadonlySet<unknown>) {
    super("invalid", wrongValuesText(error, input, hidden));
    this.wrongValues = wrongValuesIn(error, input, hidden);
  }
}

/** What each fault was made of, so that `unwrap` does not change the kind of a refusal. */
const refusalsByFault = new WeakMap<AdminFault, Refusal>();

/** Runs `act`, and turns its result or `Refusal` into a reply. Other errors propagate as bugs. */
export async function replyOf<Value>(act: () => Promise<Value>): Promise<AdminReply<Value>> {
  try {
    return { ok: true, value: await act() };
  } catch (error) {
    if (!(error instanceof Refusal)) throw error;
    const { code, message, askAnother } = error;
    const fault: AdminFault = { code, message, ...(askAnother && { askAnother }) };
    if (error instanceof WrongValuesRefusal) fault.wrongValues = error.wrongValues;
    refusalsByFault.set(fault, error);
    return { ok: false, fault };
  }
}

/** Returns a reply's value, or throws its fault as a `Refusal`. */
export function unwrap<Value>(reply: AdminReply<Value>): Value {
  if (reply.ok) return reply.value;
  const { code, message, askAnother }: AdminFault = reply.fault;
  throw refusalsByFault.get(reply.fault) ?? new Refusal(code, message, askAnother);
}

const faultCodes: Record<CommandFault["code"], AdminFaultCode> = {
  not_initialised: "unavailable",
  already_initialised: "conflict",
  unknown: "not_found",
  taken: "exists",
  token_refused: "refused",
  stale: "conflict",
  store_refused: "conflict",
  given_up: "conflict",
  not_now: "conflict",
  no_change: "conflict",
  bad_value: "invalid",
  limit: "conflict",
  quota_exceeded: "quota_exceeded",
  forbidden: "forbidden",
  expired: "unavailable",
  failed: "failed",
  leader_only: "failed",
  unavailable: "unavailable",
};

/** A command was refused for a reason that ends by itself, and has had no effect. */
class PassingRefusal extends Refusal {}

/**
 * The cluster state ends such a refusal with this advice. The codes cannot tell, because `stale`
 * and `not_now` also stand for conflicts that a repeat must not override.
 */
const passingAdvice = /; (?:try again(?: shortly| in a minute)?|repeat the command)$/;
const passingMsMax = 10_000;
const [againMsFirst, againMsMax] = [50, 2000];

export function refusalOf({ code, message }: CommandFault): Refusal {
  const isPassing = faultCodes[code] === "conflict" && passingAdvice.test(message);
  return isPassing
    ? new PassingRefusal("unavailable", message)
    : new Refusal(faultCodes[code], message);
}

/** Runs a route again while a command of it is refused for a passing reason, for a limited time. */
export async function outwaiting<Value>(clock: Clock, act: () => Promise<Value>): Promise<Value> {
  let untilMs: number | undefined;
  for (let failures = 1; ; failures += 1) {
    try {
      return await act();
    } catch (error) {
      if (!(error instanceof PassingRefusal)) throw error;
      untilMs ??= clock.nowMs() + passingMsMax;
      if (clock.nowMs() >= untilMs) throw error;
      await pauseFor(clock, backoffMs(failures, againMsFirst, againMsMax));
    }
  }
}

/** Waits until this brick has every change committed before now. Refuses if there is no quorum. */
export async function refresh(node: BrickNode): Promise<void> {
  if (!(await node.control.refresh())) {
    throw new Refusal("unavailable", await noQuorumText(node), true);
  }
}

/**
 * Returns the one thing that the name `given` fits, or undefined if it fits none. A name that fits
 * several is refused with `conflict`. `textOf` gives the id of each, and what tells it apart.
 */
export function onlyMatch<Thing>(
  given: string,
  noun: string,
  found: readonly Thing[],
  textOf: (thing: Thing) => string,
): Thing | undefined {
  if (found.length <= 1) return found[0];
  const choices = listText(found.map(textOf));
  const message = `${found.length} ${noun}s are called ${given}, so give the id of one: ${choices}`;
  throw new Refusal("conflict", message);
}
