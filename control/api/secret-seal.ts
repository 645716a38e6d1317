import { createCipheriv, createDecipheriv, createHmac, hkdfSync } from "node:crypto";
import type { CertificateRecord } from "../../brick/cluster/accounts.ts";
import type { SealedSecret } from "../../brick/cluster/initiator-records.ts";

/**
 * Secrets as the cluster keeps them: sealed with AES-256-GCM under a key derived from the
 * cluster secret, so that Raft's log, snapshots and the api do not show them. Every brick can open
 * them, because a target needs the secret itself to prove itself and to check initiators.
 */

export const sealIvBytes = 12;
const tagBytes = 16;
const fingerprintBytes = 16;

/** The owner of a secret. It is authenticated data, so a sealed secret opens for no other owner. */
export interface SecretOwner {
  /** The initiator's iSCSI name, or null for the cluster's discovery credentials. */
  readonly initiator: string | null;
  /** The side that authenticates with the secret. */
  readonly prover: "initiator" | "target";
  /** CHAP_N of the prover. */
  readonly user: string;
}

/** `iv` must be fresh random bytes. */
export function sealSecret(
  clusterSecret: Buffer,
  owner: SecretOwner,
  secret: Buffer,
  iv: Buffer,
): SealedSecret {
  const sealed = seal(keyFor(clusterSecret, "seal"), ownerBytes(owner), secret, iv);
  return { sealed, fingerprint: fingerprintOf(clusterSecret, secret) };
}

/** Returns null if the secret was sealed by another cluster, or for another owner. */
export function openSecret(
  clusterSecret: Buffer,
  owner: SecretOwner,
  { sealed }: SealedSecret,
): Buffer | null {
  return open(keyFor(clusterSecret, "seal"), ownerBytes(owner), sealed);
}

/** Seals a certificate's private key (PEM), so that it opens only with the same chain. */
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

/** Returns hex digits. */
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

/** Equal for equal secrets of one cluster; tells nothing without the cluster secret. */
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
