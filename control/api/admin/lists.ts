import { z } from "zod";

/** Lists are paginated. A client passes a page's `next` as `after` to get the following page. */

const pageItemsMax = 10_000;
const pageItemsDefault = 200;

export const pageInput = {
  after: z.string().max(300).optional().meta({ description: "`next` of the page before" }),
  limit: z
    .int()
    .min(1, "must be at least 1")
    .max(pageItemsMax, `must be at most ${pageItemsMax}`)
    .default(pageItemsDefault),
};

interface PageInput {
  readonly after?: string | undefined;
  readonly limit: number;
}

/** Returns the page after `after`, in the order of the items' keys, which must be unique. */
export function pageOf<Item>(
  items: readonly Item[],
  keyOf: (item: Item) => string | number,
  { after, limit }: PageInput,
): { items: Item[]; next?: string } {
  const rest = items
    .map((item) => ({ item, key: keyOf(item) }))
    .filter(({ key }) => after === undefined || key > (typeof key === "number" ? +after : after))
    .sort((a, b) => (a.key < b.key ? -1 : 1))
    .map(({ item }) => item);
  const page = rest.slice(0, limit);
  const last = page.at(-1);
  if (last === undefined || rest.length === page.length) return { items: page };
  return { items: page, next: String(keyOf(last)) };
}

/** A key for `pageOf` that sorts the newest item first. `id` tells items of the same time apart. */
export function newestFirst(wallMs: number, id: string): string {
  return `${String(Number.MAX_SAFE_INTEGER - wallMs).padStart(16, "0")}-${id}`;
}
