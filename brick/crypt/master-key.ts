import { createCipheriv, createDecipheriv, createHmac, hkdfSync } from "node:crypto";
import { assert } from "../assert.ts";

/**
 * Data keys are wrapped ("sealed") with AES-256-GCM: under the brick's master key on disk, and
 * under the cluster secret in transit. The associated data names the key's owner, so a wrapped key
 * cannot be reused for another owner.
 */

export const masterKeyBytes = 32;
export const nonceBytes = 12;
export const tagBytes = 16;
export const masterIdBytes = 8;

/** Identifies a master key without revealing it. */
export function masterIdOf(masterKey: Buffer): Buffer {
  assert(masterKey.length === masterKeyBytes);
  const id = createHmac("sha256", masterKey).update("endisk master key id 1").digest();
  return id.subarray(0, masterIdBytes);
}

type SealingPurpose = "key file" | "key wire" | "repository" | "handover" | "cluster recovery";

/** Derives a key-wrapping key from a secret. Each purpose gets a different key. */
export function sealingKey(secret: Buffer, purpose: SealingPurpose): Buffer {
  return Buffer.from(hkdfSync("sha256", secret, "", `endisk ${purpose} 1`, 32));
}

export function seal(sealing: Buffer, nonce: Buffer, owner: Buffer, key: Buffer): Buffer {
  assert(nonce.length === nonceBytes);
  const cipher = createCipheriv("aes-256-gcm", sealing, nonce);
  cipher.setAAD(owner);
  return Buffer.concat([cipher.update(key), cipher.final(), cipher.getAuthTag()]);
}

/**
 * Decrypts `sealed` (ciphertext, then tag). Null if the key or owner is wrong, or it was altered.
 */
export function open(sealing: Buffer, nonce: Buffer, owner: Buffer, sealed: Buffer): Buffer | null {
  const tagAt = sealed.length - tagBytes;
  if (tagAt < 0) return null;
  const decipher = createDecipheriv("aes-256-gcm", sealing, nonce, { authTagLength: tagBytes });
  decipher.setAAD(owner);
  decipher.setAuthTag(sealed.subarray(tagAt));
  try {
    return Buffer.concat([decipher.update(sealed.subarray(0, tagAt)), decipher.final()]);
  } catch {
    return null;
  }
}

/** Like `seal`, with the nonce in front, for formats that have no field for it. */
export function sealWithNonce(
  sealing: Buffer,
  nonce: Buffer,
  owner: Buffer,
  secret: Buffer,
): Buffer {
  return Buffer.concat([nonce, seal(sealing, nonce, owner, secret)]);
}

/** Decrypts what `sealWithNonce` made. Returns null where `open` does. */
export function openWithNonce(sealing: Buffer, owner: Buffer, sealed: Buffer): Buffer | null {
  return open(sealing, sealed.subarray(0, nonceBytes), owner, sealed.subarray(nonceBytes));
}

/**
 * Identifies the key that a volume was made with, in 32 hex digits. The cluster state keeps it; it
 * does not reveal the key.
 */
export function keyCheckOf(key: Buffer, clusterId: string, volumeUuid: string): string {
  const check = createHmac("sha256", key);
  check.update(`endisk key check 1 ${clusterId} ${volumeUuid}`);
  return check.digest("hex").slice(0, 32);
}

/** The folder of a store that has the keys which its master key seals. */
export const keysFolder = "keys";
