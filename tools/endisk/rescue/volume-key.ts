import type { VolumeRecord } from "../../../brick/cluster/cluster-state.ts";
import {
  decodeKeyFile,
  domainOfName,
  keyFileBytes,
  keyFileName,
  shortDomain,
} from "../../../brick/crypt/key-file.ts";
import { keysFolder } from "../../../brick/crypt/master-key.ts";
import { VolumeCipher } from "../../../brick/crypt/volume-cipher.ts";
import { Xts } from "../../../brick/crypt/xts.ts";
import { DiskError } from "../../../brick/platform/platform.ts";
import type { StoppedFiles } from "../../../brick/rescue/stopped-disk.ts";

export type FoundCipher =
  | { readonly ok: true; readonly cipher: VolumeCipher | null }
  /** No folder has an intact key file for the volume, or none of the master keys opens one. */
  | { readonly ok: false; readonly fault: "no_key_file" | "no_master_key" };

/**
 * Finds the volume's cipher, which is null if it is not encrypted. Every brick stores the key,
 * sealed under its own master key.
 */
export async function findCipher(
  { keyDomain, keyCheck }: VolumeRecord,
  clusterId: string,
  stores: readonly StoppedFiles[],
  masterKeys: readonly Buffer[],
): Promise<FoundCipher> {
  if (keyDomain === undefined) return { ok: true, cipher: null };
  const domain = keyCheck === undefined ? await wholeDomain(keyDomain, stores) : keyDomain;
  let fault: "no_key_file" | "no_master_key" = "no_key_file";
  for (const files of stores) {
    const bytes = await readKeyFile(files, `${keysFolder}/${keyFileName(domain)}`);
    if (bytes === null) continue;
    if (masterKeys.length === 0) fault = "no_master_key";
    for (const masterKey of masterKeys) {
      const found = decodeKeyFile(masterKey, { clusterId, domain }, bytes);
      if (found.ok) return { ok: true, cipher: new VolumeCipher(domain, new Xts(found.key)) };
      if (found.fault === "other_master") fault = "no_master_key";
    }
  }
  return { ok: false, fault };
}

/**
 * A volume that only the address map knows has the short domain of its key. Of several keys with
 * that, all but the newest are retired ones on a brick that was down.
 */
async function wholeDomain(short: number, stores: readonly StoppedFiles[]): Promise<number> {
  const lists = await Promise.allSettled(stores.map((files) => files.list(keysFolder)));
  const names = lists.flatMap((list) => (list.status === "fulfilled" ? list.value : []));
  const domains = names.flatMap((name) => domainOfName(name) ?? []);
  return Math.max(short, ...domains.filter((domain) => shortDomain(domain) === short));
}

async function readKeyFile(files: StoppedFiles, path: string): Promise<Buffer | null> {
  try {
    const file = await files.open(path);
    const bytes = await file.read(0, keyFileBytes);
    await file.close();
    return bytes;
  } catch (error) {
    if (error instanceof DiskError) return null;
    throw error;
  }
}
