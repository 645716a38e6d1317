import fs from "node:fs";
import { join } from "node:path";
import { z } from "zod";
import { parseVersioned, unreadableText, withVersion } from "../../../brick/format-versions.ts";
import { readPlainFile } from "../../../brick/platform/linux/plain-file-io.ts";
import { writeDurably } from "../../linux/durable-files-io.ts";
import { BrickStartError } from "../command-line/brick-options.ts";

/**
 * An index on another disk than its log can be unmounted, swapped or restored alone. So the store
 * has a link: a file that names the index's place and a random token. The index has a mark: an
 * empty file named after the brick and that token. Each start replaces the token in both.
 */

export const indexName = "index";
export const indexLinkName = "index.json";
const markPrefix = "brick-";
/** RocksDB begins an empty database in a folder that lacks this file. */
const rocksRootName = "CURRENT";

const linkSchema = z.object({
  /** The folder that contains `index`: an absolute path, or "." for the store's own. */
  folder: z.string().min(1),
  uuid: z.string().regex(/^[0-9a-f]{32}$/),
  /** The tokens that the mark may have. There are two while it is being renewed. */
  tokens: z.array(z.string().regex(/^[0-9a-f]{16}$/)).min(1),
});
export type IndexLink = z.infer<typeof linkSchema>;

export function markName(uuid: string, token: string): string {
  return `${markPrefix}${uuid}-${token}`;
}

/** Returns null if the store has no link: its index has always been in its own folder. */
export function readIndexLink(store: string): IndexLink | null {
  const path = join(store, indexLinkName);
  const bytes = readPlainFile(path);
  if (bytes === null) return null;
  try {
    return linkSchema.parse(parseVersioned(indexLinkName, bytes, path));
  } catch (error) {
    const how = "see docs/guides/sizing.md for how to write it again";
    const damaged = `${path}, which names the index, is damaged: ${how}`;
    throw new BrickStartError("invalid", unreadableText(error, damaged));
  }
}

export function writeIndexLink(store: string, link: IndexLink): void {
  const path = join(store, indexLinkName);
  const text = `${JSON.stringify(withVersion(indexLinkName, link), null, 2)}\n`;
  writeDurably(path, text);
}

/** The names in a folder; none if it does not exist. */
export function namesIn(folder: string): string[] {
  try {
    return fs.readdirSync(folder);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "ENOENT") return [];
    throw error;
  }
}

/** Says why `folder` does not contain the index that the link names, or returns null. */
export function indexFault(folder: string, link: IndexLink, needsData: boolean): string | null {
  const index = join(folder, indexName);
  const names = namesIn(index);
  const how = "mount the right disk, or give the index's new place as --index";
  if (names.length === 0) return `the brick's index ${index} is missing or empty: ${how}`;
  if (!names.some((name) => name.startsWith(markName(link.uuid, "")))) {
    return `${index} is not this brick's index, and each brick needs a folder of its own: ${how}`;
  }
  if (!link.tokens.some((token) => names.includes(markName(link.uuid, token)))) {
    const why = "one of them is an older copy";
    return `the index ${index} and the brick's data are of different starts, so ${why}: ${how}`;
  }
  if (needsData && !names.includes(rocksRootName)) {
    return `the index ${index} lacks its file ${rocksRootName}: restore it, or replace the brick`;
  }
  return null;
}
