/**
 * The half of the session's secret that is not in the cookie (control/api/http/caller.ts). It is
 * kept in local storage, which other ports of this host cannot read.
 */

import { root } from "./root.ts";

const header = "endisk-session-key";
const item = `${header}${root}`;
const hashStart = "#key=";

export function sessionHeaders(): Record<string, string> {
  return { [header]: localStorage.getItem(item) ?? "" };
}

/** Without its key, the cookie is no session. Returns the headers that still prove it. */
export function dropSessionKey(): Record<string, string> {
  const headers = sessionHeaders();
  localStorage.removeItem(item);
  return headers;
}

/** Keeps the key if the reply has begun a session. */
export function keepSessionKey({ headers }: Response): void {
  const key = headers.get(header);
  if (key !== null) localStorage.setItem(item, key);
}

/** The end of a link that takes the session to another brick on this host. */
export function sessionKeyHash(): string {
  return `${hashStart}${localStorage.getItem(item) ?? ""}`;
}

/** Takes over the key of such a link, and removes it from the address. */
export function takeSessionKey(): void {
  if (!location.hash.startsWith(hashStart)) return;
  const key = location.hash.slice(hashStart.length);
  if (/^[\w-]+$/.test(key)) localStorage.setItem(item, key);
  history.replaceState(null, "", location.pathname);
}
