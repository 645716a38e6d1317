import { StoreError } from "./backup-store.ts";
import { decodeFragmentHeader, type FragmentHeader, fragmentHeaderBytes } from "./fragment.ts";
import { compareNames } from "./object-name.ts";
import type { ServerLink, StoredHead } from "./server-link.ts";

export interface Fragment {
  readonly link: ServerLink;
  readonly header: FragmentHeader;
  /** By the backup server's own clock. */
  readonly storedMs: number;
}

/** An object's fragments, in all backup servers that answer. */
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
 * Lists all backup servers side by side, in order of names, so that memory does not grow with them.
 * A backup server that fails goes into `away`, and then all that it still had to list is unknown.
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
    // Before the next name: a backup server that fails now was still there for this one.
    yield { name, fragments };
    await Promise.all(found.map(advance));
  }
}
