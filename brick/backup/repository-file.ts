import { createHash } from "node:crypto";
import { z } from "zod";
import { withVersion } from "../format-versions.ts";
import { json } from "../rpc/message.ts";
import { isSameSecret } from "../same-secret.ts";
import { unlessDamaged } from "./pack-reader.ts";
import { type BackupStore, isRefusal, requireKnownVersion } from "./store/backup-store.ts";
import { keyFor, macOf } from "./store/repository-key.ts";

/**
 * The files at the top of a repository, which people can read without a key. `repository.json`
 * shows that the address and the recovery key belong together. A restore needs none of them.
 */

export const repositoryFileName = "repository.json";
export const scriptName = "restore.py";

/** The files that explain how to read a repository without END, by name. */
export type Guide = ReadonlyMap<string, Buffer>;

export interface RepositoryFacts {
  /** The choice of the cluster that created the repository. Clusters that add it adopt this. */
  readonly isEncrypted: boolean;
  /** The SHA-256 of `restore.py`, as 64 hex digits. */
  readonly scriptHash: string;
}

const fileSchema = z.object({
  version: z.int(),
  isEncrypted: z.boolean(),
  scriptHash: z.string(),
  mac: z.string(),
});

function macOfFacts(identity: string, facts: RepositoryFacts & { version: number }): Buffer {
  const text = Buffer.from(JSON.stringify([facts.version, facts.isEncrypted, facts.scriptHash]));
  return macOf(keyFor(identity, "repository"), repositoryFileName, text);
}

/** "foreign" means that the file is damaged, was changed, or belongs to another key. */
export async function readRepositoryFile(
  store: BackupStore,
  identity: string,
): Promise<RepositoryFacts | "missing" | "foreign"> {
  const found = await unlessDamaged(store.get(repositoryFileName)).catch(async (error) => {
    // An intruder can put a version on top that the store refuses to send.
    const versions = isRefusal(error) ? await store.versions?.readersOf(repositoryFileName) : [];
    if (versions !== undefined && versions.length > 1) return { bytes: Buffer.alloc(0) };
    throw error;
  });
  if (found === null) return "missing";
  const file = json(fileSchema).decode(found.bytes);
  if (file === null || !isSameSecret(Buffer.from(file.mac, "hex"), macOfFacts(identity, file))) {
    return "foreign";
  }
  // Only an authentic version counts, or a store could block restores by changing one digit.
  requireKnownVersion(repositoryFileName, file);
  return { isEncrypted: file.isEncrypted, scriptHash: file.scriptHash };
}

/** Writes the guide, and then `repository.json`. */
export async function writeRepositoryFile(
  store: BackupStore,
  { identity, isEncrypted }: { readonly identity: string; readonly isEncrypted: boolean },
  guide: Guide,
): Promise<RepositoryFacts> {
  const script = guide.get(scriptName) ?? "";
  const facts = { isEncrypted, scriptHash: createHash("sha256").update(script).digest("hex") };
  const stored = withVersion(repositoryFileName, facts);
  const file = { ...stored, mac: macOfFacts(identity, stored).toString("hex") };
  for (const [name, bytes] of guide) await store.put(name, [bytes]);
  await store.put(repositoryFileName, [Buffer.from(`${JSON.stringify(file, null, 2)}\n`)]);
  return facts;
}
