import { withVersion } from "../../format-versions.ts";
import { isSameSecret } from "../../same-secret.ts";
import { requireKnownVersion, StoreError } from "./backup-store.ts";
import { macBytes, macOf } from "./repository-key.ts";
import type { ServerLink } from "./server-link.ts";

/**
 * Clusters that share a repository must use the same backup servers. A cluster that knows only some
 * of them misses backups, and would prune data that those need. So each server stores the server
 * set of the last daily maintenance, and a cluster with only a subset of it is refused.
 */

/**
 * Each server's copy of the server set: mac[16], then JSON with `version`, `servers` and `atMs`.
 */
export const inUseName = "in-use";
/** The record expires after this long, so that servers can be removed on purpose. */
const staleMs = 3 * 24 * 3_600_000;

/** Rejects with a StoreError ("wrong") if another cluster uses a superset of these servers. */
export async function agreeOnServers(
  links: readonly ServerLink[],
  key: Buffer,
  nowMs: number,
): Promise<void> {
  const own = new Set(links.map(({ number }) => number));
  const found = await Promise.all(links.map((link) => readServers(link, key)));
  for (const named of found) {
    if (named === null || nowMs - named.atMs >= staleMs) continue;
    const isPart = [...own].every((number) => named.servers.includes(number));
    const lacking = named.servers.filter((number) => !own.has(number)).length;
    if (!isPart || lacking === 0) continue;
    const text = `another cluster has ${lacking} more backup servers for this repository`;
    throw new StoreError("wrong", `${text}: give this one the same access tokens`);
  }
  const list = withVersion("list of backup servers", { servers: [...own], atMs: nowMs });
  const bytes = Buffer.from(JSON.stringify(list));
  const parts = [macOf(key, inUseName, bytes), bytes];
  const put = (link: ServerLink) => orAway(link.call((server) => server.put(inUseName, parts)));
  await Promise.all(links.map(put));
}

/** Returns null if the server is down or has no valid record. */
async function readServers(
  link: ServerLink,
  key: Buffer,
): Promise<{ servers: number[]; atMs: number } | null> {
  const found = await orAway(link.call((server) => server.get(inUseName)));
  if (!found) return null;
  const [mac, text] = [found.bytes.subarray(0, macBytes), found.bytes.subarray(macBytes)];
  if (!isSameSecret(mac, macOf(key, inUseName, text))) return null;
  const list = JSON.parse(text.toString());
  requireKnownVersion("list of backup servers", list);
  return list;
}

async function orAway<T>(call: Promise<T>): Promise<T | null> {
  try {
    return await call;
  } catch (error) {
    if (error instanceof StoreError) return null;
    throw error;
  }
}
