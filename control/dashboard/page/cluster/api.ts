import { apiOver, replyIn } from "../../../api/client/api-call.ts";

const timeoutMs = 60_000;

/** Calls the API of the brick that serves this page. Failures are returned, never thrown. */
export const api = apiOver(async ({ method, path, body }) => {
  const content = method === "POST" && { headers: { "content-type": "application/json" }, body };
  try {
    const signal = AbortSignal.timeout(timeoutMs);
    const reply = await fetch(path, { method, ...content, signal, cache: "no-store" });
    return replyIn(reply.status, await reply.text());
  } catch {
    const doubt = method === "POST" ? "; it may still have carried out the change" : "";
    const message = `this brick does not answer${doubt}`;
    return { ok: false, fault: { code: "unavailable", message } };
  }
});
