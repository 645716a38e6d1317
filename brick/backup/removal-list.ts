import { z } from "zod";
import { formatVersions } from "../format-versions.ts";
import { parsed } from "./backup-record.ts";
import { packSlotsMax } from "./pack.ts";
import type { PackFolder } from "./pack-writer.ts";
import { decodePlace, hasBit } from "./page.ts";

/**
 * Data is never deleted from a repository immediately. An immutable removal list first names
 * locations that no backup uses. They are freed a day later at the earliest, and no new backup may
 * use them until long after that. So backups and prunes need no locks between clusters (prune.ts).
 */

export const removalsFolder = "removals/";
/** Once a prune has freed the data on a removal list, it stores a marker for the list here. */
export const freedFolder = "freed/";

/** Maps each pack file with slots to free to a base64 bitmap of those that stay ("" if none). */
const packs = z.record(z.string(), z.string());
const listSchema = z.object({
  version: z.literal(formatVersions["removal list"]),
  /** The complete backups known to use no listed location. */
  backups: z.array(z.string()),
  blocks: packs,
  pages: packs,
});
export type RemovalList = z.infer<typeof listSchema>;

export interface NamedList {
  readonly name: string;
  readonly list: RemovalList;
}

/** Names a new removal list. `unique` is random bytes. */
export function listName(nowMs: number, unique: Buffer): string {
  return `${removalsFolder}${nowMs}-${unique.toString("hex")}`;
}

export function encodeList(list: RemovalList): Buffer {
  return Buffer.from(JSON.stringify(list));
}

export function decodeList(bytes: Buffer): RemovalList | null {
  return parsed("removal list", listSchema, bytes);
}

export function liveBitsText(live: Buffer): string {
  return live.some((bits) => bits !== 0) ? live.toString("base64") : "";
}

export function liveBitsOf(text: string): Buffer {
  const bits = Buffer.alloc(packSlotsMax / 8);
  Buffer.from(text, "base64").copy(bits);
  return bits;
}

/** The set of repository locations that any of several removal lists schedules for pruning. */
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

  /** Whether the whole pack file with this object name is scheduled for pruning. */
  hasPack(name: string): boolean {
    const [folder, pack] = name.split("/") as [PackFolder, string];
    const lists = this.#live[folder].get(pack);
    return lists?.some((live) => live.every((bits) => bits === 0)) ?? false;
  }
}

/** Builds a removal list that covers these missing or damaged pack files in full. */
export function listOfPacks(names: Iterable<string>): RemovalList {
  const list: RemovalList = {
    version: formatVersions["removal list"],
    backups: [],
    blocks: {},
    pages: {},
  };
  for (const name of names) {
    const [folder, pack] = name.split("/") as [PackFolder, string];
    list[folder][pack] = "";
  }
  return list;
}

/** Whether the backup is known to use no location on the removal list. */
export function isClearOf(
  { name, record }: { name: string; record: { checkedLists: readonly string[] } },
  removal: NamedList,
): boolean {
  return record.checkedLists.includes(removal.name) || removal.list.backups.includes(name);
}
