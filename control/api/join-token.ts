import { createHash, createHmac, hkdfSync } from "node:crypto";
import { openWithNonce, sealWithNonce } from "../../brick/crypt/master-key.ts";

/**
 * A new brick proves that it may join, and receives the cluster secret, by a one-time token from an
 * operator. Both sides derive their keys from the token, which is never sent. These functions are
 * pure: random bytes are arguments.
 *
 * The cluster state has only a token's hash, which opens nothing: Raft's messages may travel
 * unencrypted. A brick computes the token itself from the cluster secret.
 */

/** A token of the form "endisk1-ID-SECRET". Only the id is ever sent over the network. */
export interface JoinToken {
  /** 16 hex digits. */
  id: string;
  /** The secret part, from which both sides derive keys. */
  secret: Buffer;
}

/** The secret part of the token with this id. */
export function tokenSecret(clusterSecret: Buffer, id: string): Buffer {
  return createHmac("sha256", clusterSecret).update(`endisk join secret 1 ${id}`).digest();
}

export function joinTokenText(id: Buffer, secret: Buffer): string {
  return `endisk1-${id.toString("hex")}-${secret.toString("hex")}`;
}

/** Returns null if the text is not a join token. */
export function parseJoinToken(text: string): JoinToken | null {
  const match = /^endisk1-([0-9a-f]{16})-([0-9a-f]{64})$/.exec(text.trim());
  if (match === null) return null;
  return { id: match[1]!, secret: Buffer.from(match[2]!, "hex") };
}

export function tokenHash(secret: Buffer): string {
  return createHash("sha256").update("endisk join token 1").update(secret).digest("hex");
}

/** Computes the proof that the joining brick has the token, bound to the details that it sends. */
export function joinProof(secret: Buffer, id: string, nonce: Buffer, details: string): Buffer {
  const detailsHash = createHash("sha256").update(details).digest("hex");
  return createHmac("sha256", joinKey(secret, nonce, "endisk join proof 1"))
    .update(["endisk join 1", id, nonce.toString("hex"), detailsHash].join("\n"))
    .digest();
}

/** The key of a grant belongs to one request already, so it needs no associated data. */
const noOwner = Buffer.alloc(0);

/** Encrypts the reply to a join so that only the token decrypts it. `iv` is 12 random bytes. */
export function sealGrant(secret: Buffer, nonce: Buffer, iv: Buffer, grant: Buffer): Buffer {
  return sealWithNonce(joinKey(secret, nonce, "endisk join seal 1"), iv, noOwner, grant);
}

/** Decrypts the reply to a join. Returns null if it was encrypted for another token or nonce. */
export function openGrant(secret: Buffer, nonce: Buffer, sealed: Buffer): Buffer | null {
  return openWithNonce(joinKey(secret, nonce, "endisk join seal 1"), noOwner, sealed);
}

function joinKey(secret: Buffer, nonce: Buffer, purpose: string): Buffer {
  return Buffer.from(hkdfSync("sha256", secret, nonce, purpose, 32));
}
