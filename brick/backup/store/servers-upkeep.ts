import { StoreError } from "./backup-store.ts";
import {
  codeOf,
  decodeFragmentHeader,
  type FragmentOwner,
  fragmentHeaderBytes,
  isSamePut,
  memberBytesOf,
  memberOf,
  type PutHeader,
} from "./fragment.ts";
import type { ServerLink } from "./server-link.ts";
import { type Fragment, listServers } from "./server-lists.ts";

/**
 * The daily upkeep of a repository on backup servers. It rebuilds the fragments that servers missed
 * while down, removes the leftovers of deleted objects, and scrubs a random sample to check that
 * servers still hold what they list.
 */

export interface PutMembers {
  readonly put: PutHeader;
  /** The fragments' payloads, by fragment index. Null where a fragment was not read. */
  readonly members: readonly (Buffer | null)[];
}

export interface TendedServers {
  readonly links: readonly ServerLink[];
  /** Authenticates the headers of fragments. */
  readonly key: Buffer;
  serversOf(name: string): ServerLink[];
  existing(
    name: string,
    fragments: readonly Fragment[],
    away: ReadonlySet<ServerLink>,
  ): PutHeader | null;
  readMembers(name: string, links: readonly ServerLink[]): Promise<PutMembers | null>;
  putMember(
    link: ServerLink,
    name: string,
    put: PutHeader,
    index: number,
    member: Buffer,
  ): Promise<void>;
}

interface StoredPut {
  readonly name: string;
  readonly put: PutHeader;
  readonly fragments: readonly Fragment[];
}

/** Objects younger than this are skipped, because their puts may still be in flight. */
const settledMs = 24 * 3_600_000;
const sampleBytes = 4096;

export async function tendServers(
  servers: TendedServers,
  nowMs: number,
  random: (bytes: number) => Buffer,
): Promise<void> {
  const away = new Set<ServerLink>();
  let sample: StoredPut | null = null;
  let count = 0;
  for await (const { name, fragments } of listServers(
    servers.links,
    { key: servers.key, prefix: "" },
    away,
  )) {
    if (fragments.every(({ header }) => header.storedMs > nowMs - settledMs)) continue;
    const put = servers.existing(name, fragments, away);
    if (put === null) {
      await removeFragments(name, fragments);
      continue;
    }
    const same = fragments.filter(({ header }) => isSamePut(header, put));
    const stored = { name, put, fragments: same };
    // Do not sample an object that was just repaired: its listed fragments are out of date.
    if (!(await bringUpToDate(servers, stored, away))) continue;
    // Reservoir sampling: every object is equally likely to be chosen.
    count += 1;
    if (put.sizeBytes > 0 && random(4).readUInt32BE() < 2 ** 32 / count) sample = stored;
  }
  if (sample !== null) await prove(servers, sample, random);
}

async function removeFragments(name: string, fragments: readonly Fragment[]): Promise<void> {
  for (const { link } of fragments) {
    await orLater(link.call((server) => server.remove([name])));
  }
}

/**
 * Rebuilds the fragments missing from the servers assigned to the object, then deletes its
 * fragments from all other servers. Returns true if there was nothing to do.
 */
async function bringUpToDate(
  servers: TendedServers,
  { name, put, fragments }: StoredPut,
  away: ReadonlySet<ServerLink>,
): Promise<boolean> {
  const own = servers.serversOf(name);
  // Concurrent repairs by two clusters may have given two servers the same fragment.
  const holders = fragments
    .filter(({ link }) => own.includes(link))
    .filter(({ header }, at, all) => {
      return at === all.findIndex((holder) => holder.header.index === header.index);
    });
  const lacking = own.filter((link) => !holders.some((holder) => holder.link === link));
  const present = lacking.filter((link) => !away.has(link));
  const others = fragments.filter(({ link }) => !own.includes(link));
  if (present.length === 0 && others.length === 0) return true;
  const isDone = present.length === 0 || (await renew(servers, { name, put, fragments }, present));
  if (isDone && present.length === lacking.length) await removeFragments(name, others);
  return false;
}

/** Rebuilds the fragments of the `lacking` servers. Returns false if it must be retried. */
async function renew(
  servers: TendedServers,
  { name, put, fragments }: StoredPut,
  lacking: readonly ServerLink[],
): Promise<boolean> {
  const sources = fragments.filter(({ link }) => !lacking.includes(link));
  const links = sources.map(({ link }) => link);
  const found = await orLater(servers.readMembers(name, links));
  if (found === null || !isSamePut(found.put, put)) return false;
  const code = codeOf(put);
  const data = code.restore(found.members);
  const members = [...data, ...code.parity(data)];
  const own = servers.serversOf(name);
  const kept = sources.filter(({ link }) => own.includes(link)).map(({ header }) => header.index);
  const free = members.flatMap((_, index) => (kept.includes(index) ? [] : [index]));
  let isDone = true;
  for (const [at, link] of lacking.entries()) {
    const index = free[at]!;
    const stored = servers.putMember(link, name, put, index, members[index]!).then(() => true);
    if ((await orLater(stored)) === null) isDone = false;
  }
  return isDone;
}

/**
 * Scrubs an object by reading the same small range of every fragment. If the parity does not match,
 * it reads the whole fragments and rebuilds the damaged ones.
 */
async function prove(
  servers: TendedServers,
  { name, put, fragments }: StoredPut,
  random: (bytes: number) => Buffer,
): Promise<void> {
  const memberBytes = memberBytesOf(put);
  const lengthBytes = Math.min(sampleBytes, memberBytes);
  const at = random(6).readUIntBE(0, 6) % (memberBytes - lengthBytes + 1);
  const range = { fromBytes: fragmentHeaderBytes + at, lengthBytes };
  const members: (Buffer | null)[] = Array(put.dataCount + put.parityCount).fill(null);
  for (const { link, header } of fragments) {
    const found = await orLater(link.read((server) => server.get(name, range)));
    members[header.index] = found?.bytes.length === lengthBytes ? found.bytes : null;
  }
  if (members.filter(Boolean).length >= put.dataCount) {
    const code = codeOf(put);
    const data = code.restore(members);
    const expected = [...data, ...code.parity(data)];
    const fits = fragments.every(({ header: { index } }) =>
      members[index]?.equals(expected[index]!),
    );
    if (fits) return;
  }
  const damaged: ServerLink[] = [];
  for (const { link } of fragments) {
    if (await isDamaged(link, { key: servers.key, name })) damaged.push(link);
  }
  if (damaged.length > 0) await renew(servers, { name, put, fragments }, damaged);
}

/** Checks a whole fragment. A server that does not answer does not count as damaged. */
async function isDamaged(link: ServerLink, owner: FragmentOwner): Promise<boolean> {
  const read = link.call(async (server) => {
    const bytes = (await server.get(owner.name))?.bytes ?? Buffer.alloc(0);
    const header = decodeFragmentHeader(owner, bytes);
    if (header !== null && memberOf(header, bytes) !== null) return false;
    link.noteDamage(`its fragment of ${owner.name} is damaged or forged`);
    return true;
  });
  return (await orLater(read)) === true;
}

/** Returns null if the server failed. The next day's upkeep retries. */
async function orLater<T>(call: Promise<T>): Promise<T | null> {
  try {
    return await call;
  } catch (error) {
    if (error instanceof StoreError) return null;
    throw error;
  }
}
