import { createCipheriv, createDecipheriv, createHmac, hkdfSync } from "node:crypto";
import type { CertificateRecord } from "../../brick/cluster/accounts.ts";
import type { SealedSecret } from "../../brick/cluster/initiator-records.ts";

/**
 * Encrypts ("seals") the secrets in the cluster state with AES-256-GCM, under a key derived from
 * the cluster secret, so that Raft's log, its snapshots and the API do not reveal them. Every brick
 * can decrypt them, because CHAP needs the plain secret on the target.
 */

export const sealIvBytes = 12;
const tagBytes = 16;
const fingerprintBytes = 16;

/** A secret's owner. It is AES-GCM associated data, so the secret decrypts for no other owner. */
export interface SecretOwner {
  /** The initiator's iSCSI name, or null for the cluster's discovery credentials. */
  readonly initiator: string | null;
  /** The side that authenticates with the secret. */
  readonly prover: "initiator" | "target";
  /** The CHAP user name (CHAP_N) of that side. */
  readonly user: string;
}

/** Encrypts a CHAP secret. `iv` must be fresh random bytes. */
export function sealSecret(
  clusterSecret: Buffer,
  owner: SecretOwner,
  secret: Buffer,
  iv: Buffer,
): SealedSecret {
  const sealed = seal(keyFor(clusterSecret, "seal"), ownerBytes(owner), secret, iv);
  return { sealed, fingerprint: fingerprintOf(clusterSecret, secret) };
}

/** Decrypts a CHAP secret. Null if it was encrypted by another cluster or for another owner. */
export function openSecret(
  clusterSecret: Buffer,
  owner: SecretOwner,
  { sealed }: SealedSecret,
): Buffer | null {
  return open(keyFor(clusterSecret, "seal"), ownerBytes(owner), sealed);
}

/** Encrypts a certificate's private key (PEM), so that it decrypts only with the same chain. */
export function sealCertificateKey(
  clusterSecret: Buffer,
  { chain, key }: { chain: string; key: string },
  iv: Buffer,
): string {
  return seal(keyFor(clusterSecret, "certificate"), Buffer.from(chain), Buffer.from(key), iv);
}

export function openCertificateKey(
  clusterSecret: Buffer,
  { chain, sealedKey }: CertificateRecord,
): string | null {
  const key = open(keyFor(clusterSecret, "certificate"), Buffer.from(chain), sealedKey);
  return key === null ? null : key.toString("utf8");
}

/** Encrypts the secret with `about` as associated data, and returns the result in hex. */
function seal(key: Buffer, about: Buffer, secret: Buffer, iv: Buffer): string {
  const cipher = createCipheriv("aes-256-gcm", key, iv);
  cipher.setAAD(about);
  const inner = Buffer.concat([cipher.update(secret), cipher.final()]);
  return Buffer.concat([iv, inner, cipher.getAuthTag()]).toString("hex");
}

function open(key: Buffer, about: Buffer, sealed: string): Buffer | null {
  const bytes = Buffer.from(sealed, "hex");
  if (bytes.length < sealIvBytes + tagBytes) return null;
  const iv = bytes.subarray(0, sealIvBytes);
  const decipher = createDecipheriv("aes-256-gcm", key, iv, { authTagLength: tagBytes });
  decipher.setAAD(about);
  decipher.setAuthTag(bytes.subarray(bytes.length - tagBytes));
  try {
    const inner = bytes.subarray(sealIvBytes, bytes.length - tagBytes);
    return Buffer.concat([decipher.update(inner), decipher.final()]);
  } catch {
    return null;
  }
}

/** A keyed hash for comparing secrets. It reveals nothing without the cluster secret. */
function fingerprintOf(clusterSecret: Buffer, secret: Buffer): string {
  const hash = createHmac("sha256", keyFor(clusterSecret, "fingerprint")).update(secret).digest();
  return hash.subarray(0, fingerprintBytes).toString("hex");
}

function keyFor(clusterSecret: Buffer, purpose: "seal" | "fingerprint" | "certificate"): Buffer {
  return Buffer.from(hkdfSync("sha256", clusterSecret, "", `endisk chap ${purpose} 1`, 32));
}

function ownerBytes({ initiator, prover, user }: SecretOwner): Buffer {
  return Buffer.from(JSON.stringify([initiator, prover, user]));
}
