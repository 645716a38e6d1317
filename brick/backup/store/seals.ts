import { createCipheriv, createDecipheriv, createHmac, hkdfSync } from "node:crypto";
import { blake3 } from "../../blake3.ts";
import { isSameSecret } from "../../same-secret.ts";
import { type KeyPair, keyPairOf, sharedSecret } from "../../x25519.ts";
import { identityBytes, macBytes, macOf } from "./repository-key.ts";

/**
 * The two ways to seal an object: encrypted, or only authenticated. Both write a header and then
 * pieces, each with a tag, so that any range can be checked without reading the rest. Both bind the
 * object to its name, and only the recovery key can make or check a seal (docs/formats.md).
 */

export const tagBytes = 16;

/** Seals and opens the pieces of one object. `nonce` has 12 bytes and identifies the piece. */
export interface PieceSeal {
  seal(nonce: Buffer, plain: Buffer): Buffer[];
  /** Returns null if the piece is not authentic. */
  open(nonce: Buffer, body: Buffer, tag: Buffer): Buffer | null;
}

export interface Seal {
  /** The first bytes of every header of this kind. */
  readonly magic: Buffer;
  readonly headBytes: number;
  begin(name: string, plain: Buffer): { readonly head: Buffer; readonly pieces: PieceSeal };
  /** Returns null if the header is not authentic. */
  openHead(name: string, head: Buffer): PieceSeal | null;
}

/** The data stay readable. The header is the magic and a salt; a tag is an HMAC of its piece. */
export class PlainSeal implements Seal {
  readonly magic = Buffer.from("endisk-plain/v1\n");
  readonly headBytes = this.magic.length + 16;
  readonly #key: Buffer;

  constructor(key: Buffer) {
    this.#key = key;
  }

  begin(name: string, plain: Buffer) {
    // The salt differs between versions of an object, so that their pieces cannot be mixed.
    const head = Buffer.concat([this.magic, blake3(plain)], this.headBytes);
    return { head, pieces: this.openHead(name, head) };
  }

  openHead(name: string, head: Buffer): PieceSeal {
    const kept = Buffer.from(head);
    const tagOf = (nonce: Buffer, body: Buffer) => macOf(this.#key, name, kept, nonce, body);
    return {
      seal: (nonce, plain) => [plain, tagOf(nonce, plain)],
      open: (nonce, body, tag) => (isSameSecret(tag, tagOf(nonce, body)) ? body : null),
    };
  }
}

/**
 * An age file with one X25519 recipient (age-encryption.org/v1), which the program `age` can open.
 *
 * age hides data, but anybody who knows the public key can make a valid file. So the header's
 * nonce, which age draws at random, is here a MAC of the object's name and the rest of the header.
 * That header holds the file key, and only the file key makes valid tags.
 */
export class AgeSeal implements Seal {
  readonly magic = Buffer.from("age-encryption.org/v1\n");
  readonly headBytes = ageTextBytes + macBytes;
  readonly #key: Buffer;
  readonly #own: KeyPair;
  readonly #random: (bytes: number) => Buffer;

  constructor(identity: string, key: Buffer, random: (bytes: number) => Buffer) {
    this.#key = key;
    this.#own = keyPairOf(identityBytes(identity));
    this.#random = random;
  }

  begin(name: string) {
    const fileKey = this.#random(16);
    const share = keyPairOf(this.#random(32)).publicKey;
    const wrapped = Buffer.concat(chaCha(this.#wrappingKey(share)).seal(noNonce, fileKey));
    const stanza = `${this.magic}-> X25519 ${base64(share)}\n${base64(wrapped)}\n---`;
    const mac = createHmac("sha256", derive(fileKey, noSalt, "header"))
      .update(stanza)
      .digest();
    const text = Buffer.from(`${stanza} ${base64(mac)}\n`);
    const nonce = macOf(this.#key, name, text);
    return {
      head: Buffer.concat([text, nonce]),
      pieces: chaCha(derive(fileKey, nonce, "payload")),
    };
  }

  openHead(name: string, head: Buffer): PieceSeal | null {
    const [text, nonce] = [head.subarray(0, ageTextBytes), head.subarray(ageTextBytes)];
    if (!isSameSecret(nonce, macOf(this.#key, name, text))) return null;
    const [, , , share, body] = text.toString("latin1").split(/\s/);
    const wrapped = Buffer.from(body!, "base64");
    const unwrap = chaCha(this.#wrappingKey(Buffer.from(share!, "base64")));
    const fileKey = unwrap.open(noNonce, wrapped.subarray(0, 16), wrapped.subarray(16));
    return fileKey && chaCha(derive(fileKey, nonce, "payload"));
  }

  /** The key that encrypts the file key. `share` is the public half of the ephemeral key pair. */
  #wrappingKey(share: Buffer): Buffer {
    const salt = Buffer.concat([share, this.#own.publicKey]);
    return derive(sharedSecret(this.#own, share), salt, "age-encryption.org/v1/X25519");
  }
}

/** The length of an age header for one X25519 recipient, without the nonce. */
const ageTextBytes = 168;
const noNonce = Buffer.alloc(12);
const noSalt = Buffer.alloc(0);

function derive(secret: Buffer, salt: Buffer, purpose: string): Buffer {
  return Buffer.from(hkdfSync("sha256", secret, salt, purpose, 32));
}

function base64(bytes: Buffer): string {
  return bytes.toString("base64").replace(/=+$/, "");
}

function chaCha(key: Buffer): PieceSeal {
  const options = { authTagLength: tagBytes };
  return {
    seal: (nonce, plain) => {
      const cipher = createCipheriv("chacha20-poly1305", key, nonce, options);
      const body = cipher.update(plain);
      cipher.final();
      return [body, cipher.getAuthTag()];
    },
    open: (nonce, body, tag) => {
      const decipher = createDecipheriv("chacha20-poly1305", key, nonce, options);
      decipher.setAuthTag(tag);
      const plain = decipher.update(body);
      try {
        decipher.final();
        return plain;
      } catch {
        return null;
      }
    },
  };
}
