import { assert } from "../assert.ts";
import { cFunction } from "../platform/linux/c-function.ts";

/**
 * Node's ciphers need a new object and new buffers for each IV. For a few KiB, they cost several
 * times the encryption. So END calls the OpenSSL inside Node.js directly, with one context that
 * only gets a new IV. Callers use Node's ciphers if a build of Node.js does not export OpenSSL.
 */

const cipherByName = cFunction("void *EVP_get_cipherbyname(const char *name)");
const newContext = cFunction("void *EVP_CIPHER_CTX_new()");
const freeContext = cFunction("void EVP_CIPHER_CTX_free(void *context)");
const init = cFunction(
  "int EVP_CipherInit_ex(void *context, void *cipher, void *engine, void *key, void *iv, int mode)",
);
const run = cFunction("int EVP_Cipher(void *context, void *into, void *from, unsigned int length)");
const finish = cFunction("int EVP_CipherFinal_ex(void *context, void *into, void *length)");
const control = cFunction("int EVP_CIPHER_CTX_ctrl(void *context, int type, int size, void *into)");

export const hasOpenSsl = [cipherByName, newContext, freeContext, init, run, finish, control].every(
  Boolean,
);

const sizes = {
  "aes-256-xts": { keyBytes: 64, ivBytes: 16 },
  "aes-256-gcm": { keyBytes: 32, ivBytes: 12 },
};
export type Direction = "encrypt" | "decrypt";
const sameDirection = -1;
/** EVP_CTRL_AEAD_GET_TAG. */
const getTag = 0x10;
/** Takes what OpenSSL writes at the end of a message, which in GCM is only a length of 0. */
const unused = Buffer.alloc(32);

/** Commands in flight may outlive a key's file, so the collector frees, and so wipes, a context. */
const contexts = new FinalizationRegistry((context) => freeContext!(context));

export class CipherContext {
  readonly #context: unknown = newContext!();
  readonly #ivBytes: number;

  constructor(name: keyof typeof sizes, key: Buffer, direction: Direction) {
    assert(Boolean(this.#context), "OpenSSL has no memory");
    contexts.register(this, this.#context);
    assert(key.length === sizes[name].keyBytes);
    this.#ivBytes = sizes[name].ivBytes;
    const mode = direction === "encrypt" ? 1 : 0;
    assert(init!(this.#context, cipherByName!(name), null, key, null, mode) === 1);
  }

  /** Encrypts or decrypts one message. `into` is as long as `from`, and may be the same memory. */
  apply(iv: Buffer, from: Uint8Array, into: Uint8Array): void {
    assert(iv.length === this.#ivBytes && from.length > 0 && from.length === into.length);
    assert(init!(this.#context, null, null, null, iv, sameDirection) === 1);
    assert(run!(this.#context, into, from, from.length) > 0);
  }

  /** Writes the MAC of the message that GCM has just encrypted. */
  writeMac(into: Uint8Array): void {
    assert(finish!(this.#context, unused, unused) === 1);
    assert(control!(this.#context, getTag, into.length, into) === 1);
  }
}
