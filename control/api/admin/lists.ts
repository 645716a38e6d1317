import { z } from "zod";

/** Lists come in pages: `after` is the `next` of the page before. */

const pageItemsMax = 1000;
const pageItemsDefault = 200;

export const pageInput = {
  after: z.string().max(300).optional().meta({ description: "`next` of the page before" }),
  limit: z.coerce
    .number()
    .int()
    .min(1, "must be at least 1")
    .max(pageItemsMax, `must be at most ${pageItemsMax}`)
    .default(pageItemsDefault),
};

interface PageInput {
  readonly after?: string | undefined;
  readonly limit: number;
}

/** The items behind `after`. They must be in the order of their keys, which are unique. */
export function pageOf<Item>(
  items: readonly Item[],
  keyOf: (item: Item) => string | number,
  { after, limit }: PageInput,
): { items: Item[]; next?: string } {
  const isBehind = (item: Item) => {
    const key = keyOf(item);
    return after === undefined || (typeof key === "number" ? key > Number(after) : key > after);
  };
  const rest = items.filter(isBehind);
  const page = rest.slice(0, limit);
  const last = page.at(-1);
  if (last === undefined || rest.length === page.length) return { items: page };
  return { items: page, next: String(keyOf(last)) };
}
