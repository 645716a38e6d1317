import { withVersion } from "../../format-versions.ts";
import { isSameSecret } from "../../same-secret.ts";
import { requireKnownVersion, StoreError } from "./backup-store.ts";
import { macBytes, macOf } from "./repository-key.ts";
import type { ServerLink } from "./server-link.ts";

/**
 * Clusters that share a repository must use the same backup servers. A cluster that knows only some
 * of them misses backups, and would prune data that those need. So each server stores which servers
 * each cluster has written to, and a cluster that lacks any of another's is refused.
 *
 * No time ends such a claim, since a lost cluster's backups stay. It passes to the next cluster
 * that has all of its servers, which may then replace them.
 */

/** Each server's copy of the `ServerList`: mac[16], then JSON. */
export const inUseName = "in-use";
/** `ServerList.servers` expires after this long, so that servers can be removed on purpose. */
const staleMs = 3 * 24 * 3_600_000;

interface ServerList {
  /** The last servers in use. They stop an older copy of a cluster, which has that cluster's id. */
  readonly servers: readonly number[];
  readonly atMs: number;
  /** By cluster id. 1.0.0-rc.1 makes none. */
  readonly claims?: Readonly<Record<string, Claim>>;
}

interface Claim {
  readonly servers: readonly number[];
  /** Counts the claim's changes, so that a server's outdated copy decides nothing. */
  readonly serial: number;
}

interface ServerUser {
  readonly clusterId?: string | undefined;
  /** A backup deletes nothing, so it claims its servers even if it lacks others. */
  readonly isBackup?: boolean;
}

/** Claims these servers. Rejects with a StoreError ("wrong") if another cluster uses others. */
export async function agreeOnServers(
  links: readonly ServerLink[],
  key: Buffer,
  nowMs: number,
  { clusterId, isBackup }: ServerUser = {},
): Promise<void> {
  const own = links.map(({ number }) => number);
  const lackingOf = ({ servers }: ServerList | Claim) => servers.filter((it) => !own.includes(it));
  const found = await Promise.all(links.map((link) => readServers(link, key)));
  const lists = found.filter((list) => list !== null);
  const superset = lists.find(
    (list) =>
      nowMs - list.atMs < staleMs &&
      own.every((number) => list.servers.includes(number)) &&
      lackingOf(list).length > 0,
  );
  const claims = latestClaims(lists);
  const lacking = new Set(superset && lackingOf(superset));
  for (const [id, claim] of claims) {
    if (id === clusterId || claim.servers.length === 0) continue;
    for (const number of lackingOf(claim)) lacking.add(number);
    if (lackingOf(claim).length === 0) claims.set(id, { servers: [], serial: claim.serial + 1 });
  }
  if (lacking.size > 0 && !isBackup) {
    const text = `another cluster has ${lacking.size} more backup servers for this repository`;
    throw new StoreError("wrong", `${text}: give this one the same access tokens`);
  }
  const { servers, atMs } = superset ?? { servers: own, atMs: nowMs };
  const claimed = clusterId && {
    claims: {
      ...Object.fromEntries(claims),
      [clusterId]: { servers: own, serial: (claims.get(clusterId)?.serial ?? 0) + 1 },
    },
  };
  const list = withVersion("list of backup servers", { servers, atMs, ...claimed });
  const bytes = Buffer.from(JSON.stringify(list));
  const parts = [macOf(key, inUseName, bytes), bytes];
  const put = (link: ServerLink) => orAway(link.call((server) => server.put(inUseName, parts)));
  await Promise.all(links.map(put));
}

/** If two clusters have changed a claim at the same time, the one with more servers holds. */
function latestClaims(lists: readonly ServerList[]): Map<string, Claim> {
  const all = lists.flatMap(({ claims = {} }) => Object.entries(claims));
  return new Map(
    all.sort(([, a], [, b]) => a.serial - b.serial || a.servers.length - b.servers.length),
  );
}

/** Returns null if the server is down or has no valid record. */
async function readServers(link: ServerLink, key: Buffer): Promise<ServerList | null> {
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
