import { type KeyPair, keyPairOf, sharedSecret } from "../x25519.ts";
import { nonceBytes, open, seal, sealingKey } from "./master-key.ts";

/**
 * A new cluster secret must cross a network whose recording can be read with the old one. So both
 * ends agree on a key by X25519 (RFC 7748), from private keys that never leave their memory. No
 * folder, old or new, has anything that opens a recorded handover.
 */

export const handoverSeedBytes = 32;
/** Each agreed key seals one secret only, so the nonce can be fixed. */
const nonce = Buffer.alloc(nonceBytes);
const about = Buffer.alloc(0);

/** One end of a handover. Public keys and sealed secrets are hex digits. */
export class Handover {
  readonly publicKey: string;
  readonly #own: KeyPair;

  /** `seed` must be fresh random bytes. */
  constructor(seed: Buffer) {
    this.#own = keyPairOf(seed);
    this.publicKey = this.#own.publicKey.toString("hex");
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
      return sealingKey(sharedSecret(this.#own, Buffer.from(peerKey, "hex")), "handover");
    } catch {
      return null;
    }
  }
}
