import type { Clock } from "../../platform/platform.ts";
import { ObjectVersionError, StoreError } from "./backup-store.ts";
import { decodeFragmentHeader, type FragmentHeader, fragmentHeaderBytes } from "./fragment.ts";
import { compareNames } from "./object-name.ts";
import type { ServerLink, StoredHead } from "./server-link.ts";
import { inUseName } from "./servers-in-use.ts";

export interface Fragment {
  readonly link: ServerLink;
  readonly header: FragmentHeader;
  /** When the fragment was stored, by the backup server's own clock. */
  readonly storedMs: number;
}

/** The fragments of one object that were found on the reachable backup servers. */
export interface ListedFragments {
  readonly name: string;
  readonly fragments: readonly Fragment[];
}

interface Cursor {
  readonly link: ServerLink;
  readonly objects: AsyncIterator<StoredHead>;
  next: (Fragment & { readonly name: string }) | null;
  lastName: string;
  damagedCount: number;
  /** How much longer a listing in a hurry waits for this server. */
  leftMs: number;
}

interface Listing {
  readonly key: Buffer;
  readonly prefix: string;
  /** If given, slow servers count as down, as long as no more than `awayMax` do. */
  readonly hurry?: { readonly clock: Clock; readonly awayMax: number };
  /**
   * Gains the refusals of fragments of an unknown version. Their servers count as down: one server
   * may have kept such a fragment, and must not be able to stop the listing with it.
   */
  readonly refusals?: Set<string>;
}

/** A server is slow if its listing takes longer than this, plus a time for each fragment. */
const listMsMin = 10_000;
const fragmentMs = 2;

/** A server's listing is abandoned after this many fragments that are not authentic. */
const damagedMax = 1000;

/**
 * Merges the sorted listings of all servers as a stream, so that memory use stays bounded. A server
 * that fails is added to `away`, and the rest of its listing is unknown.
 */
export async function* listServers(
  links: readonly ServerLink[],
  { key, prefix, hurry, refusals }: Listing,
  away: Set<ServerLink>,
): AsyncIterable<ListedFragments> {
  const advance = async (cursor: Cursor): Promise<void> => {
    cursor.next = null;
    const fromMs = hurry?.clock.nowMs() ?? 0;
    const abandoned = Promise.withResolvers<null>();
    const timer = hurry?.clock.after(Math.max(0, cursor.leftMs), () => {
      if (away.size >= hurry.awayMax) return;
      away.add(cursor.link);
      abandoned.resolve(null);
    });
    try {
      cursor.next = await Promise.race([abandoned.promise, nextFragment(cursor, key, prefix)]);
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
      if (error instanceof ObjectVersionError) refusals?.add(error.message);
      away.add(cursor.link);
    } finally {
      timer?.cancel();
      cursor.leftMs += fragmentMs - ((hurry?.clock.nowMs() ?? 0) - fromMs);
    }
  };
  const cursors: Cursor[] = [];
  for (const link of links) {
    const objects = link.objects(prefix, fragmentHeaderBytes);
    cursors.push({ link, objects, next: null, lastName: "", damagedCount: 0, leftMs: listMsMin });
  }
  await Promise.all(cursors.map(advance));
  for (;;) {
    const [name] = cursors.flatMap(({ next }) => next?.name ?? []).sort(compareNames);
    if (name === undefined) return;
    const found = cursors.filter(({ next }) => next?.name === name);
    const fragments = found.map(({ next }) => next!);
    // Yield first: a server that fails on its next entry must not count as down for this object.
    yield { name, fragments };
    await Promise.all(found.map(advance));
  }
}

/** The server's next authentic fragment, or null at the end of its listing. */
async function nextFragment(cursor: Cursor, key: Buffer, prefix: string): Promise<Cursor["next"]> {
  const { link, objects } = cursor;
  while (cursor.damagedCount < damagedMax) {
    const { value, done } = await link.call(() => objects.next());
    if (done) return null;
    const { name, head, storedMs } = value;
    // The merge depends on the order, and a server that repeats names could go on for ever.
    if (name <= cursor.lastName || !name.startsWith(prefix)) {
      throw link.noteDamage("its list of fragments is out of order");
    }
    cursor.lastName = name;
    if (name === inUseName) continue;
    const header = decodeFragmentHeader({ key, name }, head);
    if (header !== null) return { name, link, header, storedMs: storedMs || 0 };
    link.noteDamage(`its fragment of ${name} is damaged or forged`);
    cursor.damagedCount += 1;
  }
  throw link.noteDamage(`it lists over ${damagedMax} fragments that are damaged or forged`);
}
