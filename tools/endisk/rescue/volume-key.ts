import type { VolumeRecord } from "../../../brick/cluster/cluster-state.ts";
import {
  decodeKeyFile,
  keyFileBytes,
  keyFileName,
  keysFolder,
} from "../../../brick/crypt/key-file.ts";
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
  { keyDomain: domain }: VolumeRecord,
  clusterId: string,
  stores: readonly StoppedFiles[],
  masterKeys: readonly Buffer[],
): Promise<FoundCipher> {
  if (domain === undefined) return { ok: true, cipher: null };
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
