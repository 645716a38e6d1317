import { createHmac, hkdfSync } from "node:crypto";
import { isSameSecret } from "../../brick/same-secret.ts";

/**
 * Authenticates API clients that know the cluster secret. Both ends use TLS 1.3 with a pre-shared
 * key derived from the secret, so neither needs a certificate. A server cannot reliably see which
 * key a handshake used, so the client also sends a proof that is bound to this connection by
 * exported keying material (RFC 8446 §7.5).
 */

/** The identity of the pre-shared key in the TLS handshake. */
export const memberIdentity = "END API";
/** An external pre-shared key implies SHA-256 (RFC 8446 §4.2.11). */
export const memberCipher = "TLS_AES_128_GCM_SHA256";
export const exporterLabel = "EXPORTER-END-API";
export const exporterBytes = 32;
/** The headers with the proof, and with the caller's name for the event log. */
export const proofHeader = "endisk-proof";
export const byHeader = "endisk-by";

export function memberKey(clusterSecret: Buffer): Buffer {
  return Buffer.from(hkdfSync("sha256", clusterSecret, "", "endisk api key 1", 32));
}

/** Returns the proof in hex. `exported` is the connection's exported keying material. */
export function memberProof(clusterSecret: Buffer, exported: Buffer): string {
  const key = Buffer.from(hkdfSync("sha256", clusterSecret, "", "endisk api proof 1", 32));
  return createHmac("sha256", key).update(exported).digest("hex");
}

export function isMemberProof(clusterSecret: Buffer, exported: Buffer, given: string): boolean {
  const expected = Buffer.from(memberProof(clusterSecret, exported));
  return isSameSecret(Buffer.from(given), expected);
}
