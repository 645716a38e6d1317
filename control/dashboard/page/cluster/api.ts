import type { AdminReply } from "../../../api/api.ts";
import {
  type Api,
  type ApiRequest,
  apiOver,
  dryRunAt,
  type InputOf,
  mayLose,
  type RouteName,
  replyIn,
  warningsIn,
} from "../../../api/client/api-call.ts";
import { root } from "./root.ts";
import { dropSessionKey, keepSessionKey, sessionHeaders } from "./session-key.ts";

const timeoutMs = 60_000;

let warn = (_text: string) => {};

/** Sets the function that gets the warnings of all replies, so that no form can forget them. */
export function onWarning(listener: typeof warn): void {
  warn = listener;
}

let confirm = async (_losses: readonly string[]) => false;

/** Sets the function that asks the user whether a change may delete or replace these things. */
export function onLosses(listener: typeof confirm): void {
  confirm = listener;
}

/**
 * Calls the API of the brick that serves this page. Failures are returned, never thrown. A change
 * that would lose something is made only after the user has seen what, so no form can forget that.
 */
export const api = (async (route: RouteName, fields: object = {}) => {
  if (!mayLose(route)) return send(route, fields as never);
  const found = await dryRunAt(send, route, fields);
  if (!found.ok) return found;
  const { losses } = found.value;
  if (losses.length === 0 || (await confirm(losses))) return send(route, fields as never);
  return { ok: false, fault: { code: "conflict", message: "nothing was changed" } };
}) as Api;

/** A call as a value, so that a dialog can show what it would lose while the user still decides. */
export interface Change {
  /** Equal for equal calls. */
  readonly key: string;
  /** What the call would delete or replace, or null if it would be refused. */
  losses(): Promise<readonly string[] | null>;
  /** Without `areLossesShown`, it asks the user as `api` does. */
  make(areLossesShown: boolean): Promise<AdminReply<unknown>>;
  /** The same call with these boolean fields set. */
  with(switches: readonly string[]): Change;
}

export function change<Name extends RouteName>(route: Name, fields: InputOf<Name>): Change {
  return {
    key: JSON.stringify([route, fields]),
    losses: async () => {
      if (!mayLose(route)) return [];
      const found = await dryRunAt(send, route, fields);
      return found.ok ? found.value.losses : null;
    },
    make: (areLossesShown) => (areLossesShown ? send : api)(route as RouteName, fields as never),
    with: (switches) =>
      change(route, { ...fields, ...Object.fromEntries(switches.map((field) => [field, true])) }),
  };
}

/** The proof of a session that the user has left, but the cluster has not ended yet. */
let leftSession: Record<string, string> | null = null;

/** Signs this browser out at once, even if the brick is dead. `endLeftSession` does the rest. */
export function leaveSession(): void {
  leftSession = dropSessionKey();
}

/** Ends the session that was left, if there is one. It has to be repeated until a brick answers. */
export async function endLeftSession(): Promise<void> {
  const proof = leftSession;
  if (proof === null) return;
  const reply = await apiOver((request) => exchange(request, proof))("POST /v1/session/end");
  if (reply.ok || reply.fault.code !== "unavailable") leftSession = null;
}

const send = apiOver((request) => exchange(request, sessionHeaders()));

async function exchange(
  { method, path, body, isDryRun }: ApiRequest,
  proof: Record<string, string>,
): Promise<AdminReply<unknown>> {
  try {
    const signal = AbortSignal.timeout(timeoutMs);
    const headers = { ...proof, "content-type": "application/json" };
    const request = { method, headers, body: method === "POST" ? body : null, signal };
    const reply = await fetch(`${root}${path}`, { ...request, cache: "no-store" });
    keepSessionKey(reply);
    const answer = replyIn(reply.status, await reply.text());
    for (const text of warningsIn(answer)) warn(text);
    return answer;
  } catch {
    const doubt =
      method === "POST" && !isDryRun ? "; it may still have carried out the change" : "";
    const message = `this brick does not answer${doubt}`;
    return { ok: false, fault: { code: "unavailable", message } };
  }
}
