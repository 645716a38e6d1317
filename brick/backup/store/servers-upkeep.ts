import { StoreError } from "./backup-store.ts";
import {
  codeOf,
  decodeFragmentHeader,
  fragmentHeaderBytes,
  isSamePut,
  memberBytesOf,
  memberOf,
  type PutHeader,
} from "./fragment.ts";
import type { ServerLink } from "./server-link.ts";
import { type Fragment, listServers } from "./server-lists.ts";

/**
 * The daily upkeep of a repository in backup servers. A backup server that was away gets what it
 * missed, what is left of deleted objects goes, and a sample proves that the backup servers still
 * have what they list.
 */

export interface PutMembers {
  readonly put: PutHeader;
  /** By index; null: it has not come. */
  readonly members: readonly (Buffer | null)[];
}

export interface TendedServers {
  readonly links: readonly ServerLink[];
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

/** A younger object may still be on its way to some backup servers. */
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
  for await (const { name, fragments } of listServers(servers.links, "", away)) {
    if (fragments.every(({ header }) => header.storedMs > nowMs - settledMs)) continue;
    const put = servers.existing(name, fragments, away);
    if (put === null) {
      await removeFragments(name, fragments);
      continue;
    }
    const same = fragments.filter(({ header }) => isSamePut(header, put));
    const stored = { name, put, fragments: same };
    // What has changed is proved another day: its fragments are not those of the list any more.
    if (!(await bringUpToDate(servers, stored, away))) continue;
    // Each object is as likely as any other to be the sample.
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
 * Gives the object's backup servers what they lack. Then other backup servers need not keep it any
 * more. True: there was nothing to do.
 */
async function bringUpToDate(
  servers: TendedServers,
  { name, put, fragments }: StoredPut,
  away: ReadonlySet<ServerLink>,
): Promise<boolean> {
  const own = servers.serversOf(name);
  // Two clusters that mend at the same time may have given two backup servers the same member.
  const holders = fragments
    .filter(({ link }) => own.includes(link))
    .filter(({ header }, at, all) => {
      return at === all.findIndex((one) => one.header.index === header.index);
    });
  const lacking = own.filter((link) => !holders.some((holder) => holder.link === link));
  const present = lacking.filter((link) => !away.has(link));
  const others = fragments.filter(({ link }) => !own.includes(link));
  if (present.length === 0 && others.length === 0) return true;
  const isDone = present.length === 0 || (await renew(servers, { name, put, fragments }, present));
  if (isDone && present.length === lacking.length) await removeFragments(name, others);
  return false;
}

/** Makes the fragments of these backup servers anew. False: that must wait. */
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
 * Reads the same few bytes of all fragments. If they do not fit together, all of them are read, and
 * the damaged ones are made anew.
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
    if (await isDamaged(link, name)) damaged.push(link);
  }
  if (damaged.length > 0) await renew(servers, { name, put, fragments }, damaged);
}

/** A backup server that does not answer is away, not damaged. */
async function isDamaged(link: ServerLink, name: string): Promise<boolean> {
  const read = link.call(async (server) => {
    const bytes = (await server.get(name))?.bytes ?? Buffer.alloc(0);
    const header = decodeFragmentHeader(bytes);
    return header === null || memberOf(header, bytes) === null;
  });
  return (await orLater(read)) === true;
}

/** null: the backup server failed. The next day is another chance. */
async function orLater<T>(call: Promise<T>): Promise<T | null> {
  try {
    return await call;
  } catch (error) {
    if (error instanceof StoreError) return null;
    throw error;
  }
}
