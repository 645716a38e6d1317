import { createPrivateKey, createPublicKey, diffieHellman, type KeyObject } from "node:crypto";

/**
 * Key agreement by X25519 (RFC 7748) on raw keys of 32 bytes. Node.js takes them only as DER.
 */

/** RFC 8410: the DER encoding of a key is these bytes, followed by the key. */
const privateKeyStart = Buffer.from("302e020100300506032b656e04220420", "hex");
const publicKeyStart = Buffer.from("302a300506032b656e032100", "hex");

export interface KeyPair {
  readonly privateKey: KeyObject;
  readonly publicKey: Buffer;
}

/** `secret` is any 32 bytes. */
export function keyPairOf(secret: Buffer): KeyPair {
  const key = Buffer.concat([privateKeyStart, secret]);
  const privateKey = createPrivateKey({ key, format: "der", type: "pkcs8" });
  const encoded = createPublicKey(privateKey).export({ format: "der", type: "spki" });
  return { privateKey, publicKey: encoded.subarray(publicKeyStart.length) };
}

/** The secret that both ends compute. Throws if `peerKey` is malformed, or would make it zero. */
export function sharedSecret({ privateKey }: KeyPair, peerKey: Buffer): Buffer {
  const key = Buffer.concat([publicKeyStart, peerKey]);
  const publicKey = createPublicKey({ key, format: "der", type: "spki" });
  return diffieHellman({ privateKey, publicKey });
}
