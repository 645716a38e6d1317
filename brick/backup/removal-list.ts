import { z } from "zod";
import { parsed } from "./backup-record.ts";
import { packSlotsMax } from "./pack.ts";
import type { PackFolder } from "./pack-writer.ts";
import { decodePlace, hasBit } from "./page.ts";

/**
 * Nothing is deleted from a repository at once. A removal list names places that no backup uses.
 * It never changes. They are freed a day later at the earliest, and until long after that no new
 * backup may use them. So runs and prunes of several clusters need no locks between them
 * (prune.ts).
 */

export const removalsFolder = "removals/";
/** Has an object for each list that was carried out, under the same name. */
export const freedFolder = "freed/";

/** For each pack with dead slots: the live ones, as a bit map in base64; "": none. */
const packs = z.record(z.string(), z.string());
const listSchema = z.object({
  version: z.literal(1),
  /** The complete backups that use none of these places. */
  backups: z.array(z.string()),
  blocks: packs,
  pages: packs,
});
export type RemovalList = z.infer<typeof listSchema>;

export interface NamedList {
  readonly name: string;
  readonly list: RemovalList;
}

export function encodeList(list: RemovalList): Buffer {
  return Buffer.from(JSON.stringify(list));
}

export function decodeList(bytes: Buffer): RemovalList | null {
  return parsed(listSchema, bytes);
}

export function liveBitsText(live: Buffer): string {
  return live.some((bits) => bits !== 0) ? live.toString("base64") : "";
}

export function liveBitsOf(text: string): Buffer {
  const bits = Buffer.alloc(packSlotsMax / 8);
  Buffer.from(text, "base64").copy(bits);
  return bits;
}

/** The places on some removal lists. */
export class DeadPlaces {
  readonly #live: Record<PackFolder, Map<string, Buffer[]>> = {
    blocks: new Map(),
    pages: new Map(),
  };

  constructor(lists: readonly NamedList[]) {
    for (const { list } of lists) {
      for (const folder of ["blocks", "pages"] as const) {
        for (const [pack, text] of Object.entries(list[folder])) {
          const others = this.#live[folder].get(pack) ?? [];
          this.#live[folder].set(pack, [...others, liveBitsOf(text)]);
        }
      }
    }
  }

  has(folder: PackFolder, place: Buffer): boolean {
    const { pack, slot } = decodePlace(place);
    const lists = this.#live[folder].get(pack);
    return lists?.some((live) => !hasBit(live, slot)) ?? false;
  }

  /** Whether all of a pack is dead; `name`: that of its object. */
  hasPack(name: string): boolean {
    const [folder, pack] = name.split("/") as [PackFolder, string];
    const lists = this.#live[folder].get(pack);
    return lists?.some((live) => live.every((bits) => bits === 0)) ?? false;
  }
}

/** A list of packs that are gone or damaged as a whole; `names`: those of their objects. */
export function listOfPacks(names: Iterable<string>): RemovalList {
  const list: RemovalList = { version: 1, backups: [], blocks: {}, pages: {} };
  for (const name of names) {
    const [folder, pack] = name.split("/") as [PackFolder, string];
    list[folder][pack] = "";
  }
  return list;
}

/** Whether none of the backup's places can be on the list. */
export function isClearOf(
  { name, record }: { name: string; record: { checkedLists: readonly string[] } },
  removal: NamedList,
): boolean {
  return record.checkedLists.includes(removal.name) || removal.list.backups.includes(name);
}
