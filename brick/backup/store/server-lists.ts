import { StoreError } from "./backup-store.ts";
import { decodeFragmentHeader, type FragmentHeader, fragmentHeaderBytes } from "./fragment.ts";
import { compareNames } from "./object-name.ts";
import type { ServerLink, StoredHead } from "./server-link.ts";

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
  next: StoredHead | null;
}

/**
 * Merges the sorted listings of all servers as a stream, so that memory use stays bounded. A server
 * that fails is added to `away`, and the rest of its listing is unknown.
 */
export async function* listServers(
  links: readonly ServerLink[],
  prefix: string,
  away: Set<ServerLink>,
): AsyncIterable<ListedFragments> {
  const advance = async (cursor: Cursor): Promise<void> => {
    cursor.next = null;
    try {
      const { value, done } = await cursor.link.call(() => cursor.objects.next());
      if (!done) cursor.next = value;
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
      away.add(cursor.link);
    }
  };
  const cursors: Cursor[] = [];
  for (const link of links) {
    const objects = link.objects(prefix, fragmentHeaderBytes);
    cursors.push({ link, objects, next: null });
  }
  await Promise.all(cursors.map(advance));
  for (;;) {
    const [name] = cursors.flatMap(({ next }) => next?.name ?? []).sort(compareNames);
    if (name === undefined) return;
    const found = cursors.filter(({ next }) => next?.name === name);
    const fragments = found.flatMap(({ link, next }) => {
      const header = decodeFragmentHeader(next!.head);
      return header === null ? [] : [{ link, header, storedMs: next!.storedMs }];
    });
    // Yield first: a server that fails on its next entry must not count as down for this object.
    yield { name, fragments };
    await Promise.all(found.map(advance));
  }
}
