import { createPrivateKey, createPublicKey, diffieHellman, type KeyObject } from "node:crypto";
import { nonceBytes, open, seal, sealingKey } from "./master-key.ts";

/**
 * A new cluster secret must cross a network whose recording can be read with the old one. So both
 * ends agree on a key by X25519 (RFC 7748), from private keys that never leave their memory. No
 * folder, old or new, has anything that opens a recorded handover.
 */

/** RFC 8410 §7: what precedes the 32 bytes of an X25519 private key in DER. */
const privateKeyHead = Buffer.from("302e020100300506032b656e04220420", "hex");
export const handoverSeedBytes = 32;
/** Each agreed key seals one secret only, so the nonce can be fixed. */
const nonce = Buffer.alloc(nonceBytes);
const about = Buffer.alloc(0);

/** One end of a handover. Public keys (DER) and sealed secrets are hex digits. */
export class Handover {
  readonly publicKey: string;
  readonly #privateKey: KeyObject;

  /** `seed` must be fresh random bytes. */
  constructor(seed: Buffer) {
    const key = Buffer.concat([privateKeyHead, seed]);
    this.#privateKey = createPrivateKey({ key, format: "der", type: "pkcs8" });
    const publicKey = createPublicKey(this.#privateKey);
    this.publicKey = publicKey.export({ format: "der", type: "spki" }).toString("hex");
  }

  /** Null if `peerKey` is no public key. */
  seal(peerKey: string, secret: Buffer): string | null {
    const key = this.#agree(peerKey);
    return key && seal(key, nonce, about, secret).toString("hex");
  }

  /** Null if the secret was sealed for another end, or altered. */
  open(peerKey: string, sealed: string): Buffer | null {
    const key = this.#agree(peerKey);
    return key && open(key, nonce, about, Buffer.from(sealed, "hex"));
  }

  #agree(peerKey: string): Buffer | null {
    try {
      const key = Buffer.from(peerKey, "hex");
      const publicKey = createPublicKey({ key, format: "der", type: "spki" });
      return sealingKey(diffieHellman({ privateKey: this.#privateKey, publicKey }), "handover");
    } catch {
      return null;
    }
  }
}
