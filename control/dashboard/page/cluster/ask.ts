import type { Fault } from "../../../api/resources/cluster-resources.ts";

/** Calls of the HTTP API. What can go wrong is a value, with a sentence for the reader. */

export type Refusal = { readonly code: string; readonly message: string };
export type Answer<Value> =
  | { readonly ok: true; readonly value: Value }
  | { readonly ok: false; readonly refusal: Refusal };

const answerMsMax = 60_000;

export function look<Value>(path: string): Promise<Answer<Value>> {
  return ask(path, {});
}

export function change<Value>(path: string, input: object = {}): Promise<Answer<Value>> {
  const headers = { "content-type": "application/json" };
  return ask(path, { method: "POST", headers, body: JSON.stringify(input) });
}

async function ask<Value>(path: string, request: RequestInit): Promise<Answer<Value>> {
  try {
    const signal = AbortSignal.timeout(answerMsMax);
    const reply = await fetch(path, { ...request, signal, cache: "no-store" });
    const body: unknown = await reply.json();
    if (reply.ok) return { ok: true, value: body as Value };
    return { ok: false, refusal: (body as Fault).error };
  } catch {
    const message =
      request.method === "POST"
        ? "this brick does not answer; it may still have carried out the change"
        : "this brick does not answer";
    return { ok: false, refusal: { code: "unreachable", message } };
  }
}

/** All items of a list that comes in pages. */
export async function lookAtAll<Item>(path: string): Promise<Answer<Item[]>> {
  const items: Item[] = [];
  for (let query = ""; ; ) {
    const page = await look<{ items: Item[]; next?: string }>(`${path}${query}`);
    if (!page.ok) return page;
    items.push(...page.value.items);
    if (page.value.next === undefined) return { ok: true, value: items };
    const separator = path.includes("?") ? "&" : "?";
    query = `${separator}after=${encodeURIComponent(page.value.next)}`;
  }
}
