import { apiOver, replyIn } from "../../../api/client/api-call.ts";
import { root } from "./root.ts";
import { keepSessionKey, sessionHeaders } from "./session-key.ts";

const timeoutMs = 60_000;

/** Calls the API of the brick that serves this page. Failures are returned, never thrown. */
export const api = apiOver(async ({ method, path, body }) => {
  try {
    const signal = AbortSignal.timeout(timeoutMs);
    const headers = { ...sessionHeaders(), "content-type": "application/json" };
    const request = { method, headers, body: method === "POST" ? body : null, signal };
    const reply = await fetch(`${root}${path}`, { ...request, cache: "no-store" });
    keepSessionKey(reply);
    return replyIn(reply.status, await reply.text());
  } catch {
    const doubt = method === "POST" ? "; it may still have carried out the change" : "";
    const message = `this brick does not answer${doubt}`;
    return { ok: false, fault: { code: "unavailable", message } };
  }
});
