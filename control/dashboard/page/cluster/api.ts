import { apiOver, replyIn, warningsIn } from "../../../api/client/api-call.ts";
import { root } from "./root.ts";
import { keepSessionKey, sessionHeaders } from "./session-key.ts";

const timeoutMs = 60_000;

let warn = (_text: string) => {};

/** Sets the function that gets the warnings of all replies, so that no form can forget them. */
export function onWarning(listener: typeof warn): void {
  warn = listener;
}

/** Calls the API of the brick that serves this page. Failures are returned, never thrown. */
export const api = apiOver(async ({ method, path, body }) => {
  try {
    const signal = AbortSignal.timeout(timeoutMs);
    const headers = { ...sessionHeaders(), "content-type": "application/json" };
    const request = { method, headers, body: method === "POST" ? body : null, signal };
    const reply = await fetch(`${root}${path}`, { ...request, cache: "no-store" });
    keepSessionKey(reply);
    const answer = replyIn(reply.status, await reply.text());
    for (const text of warningsIn(answer)) warn(text);
    return answer;
  } catch {
    const doubt = method === "POST" ? "; it may still have carried out the change" : "";
    const message = `this brick does not answer${doubt}`;
    return { ok: false, fault: { code: "unavailable", message } };
  }
});
