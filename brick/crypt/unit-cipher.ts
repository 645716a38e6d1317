import { createCipheriv, createDecipheriv, createSecretKey } from "node:crypto";
import { assert } from "../assert.ts";
import { cFunction } from "../platform/linux/c-function.ts";

/**
 * Node's `aes-256-xts` needs a new object and a new buffer for each data unit, which cost several
 * times the encryption. So END calls the OpenSSL inside Node.js directly, with one context that
 * only gets a new tweak. Node's cipher remains for builds of Node.js that do not export OpenSSL.
 */

export const tweakBytes = 16;
const keyBytes = 64;

type Direction = "encrypt" | "decrypt";
/** Encrypts or decrypts one data unit. `into` is as long as `unit`, and may be the same memory. */
export type UnitCipher = (tweak: Buffer, unit: Uint8Array, into: Uint8Array) => void;

const aes256Xts = cFunction("void *EVP_aes_256_xts()");
const newContext = cFunction("void *EVP_CIPHER_CTX_new()");
const freeContext = cFunction("void EVP_CIPHER_CTX_free(void *context)");
const init = cFunction(
  "int EVP_CipherInit_ex(void *context, void *cipher, void *engine, void *key, void *iv, int mode)",
);
const run = cFunction("int EVP_Cipher(void *context, void *into, void *unit, unsigned int length)");

export const hasOpenSsl = ![aes256Xts, newContext, freeContext, init, run].includes(null);

/** Commands in flight may outlive a key's file, so the collector frees, and so wipes, a context. */
const contexts = new FinalizationRegistry((context) => freeContext!(context));

export function openSslCipher(key: Buffer, direction: Direction): UnitCipher {
  assert(key.length === keyBytes);
  const mode = direction === "encrypt" ? 1 : 0;
  const context = newContext!();
  assert(Boolean(context), "OpenSSL has no memory");
  const cipher: UnitCipher = (tweak, unit, into) => {
    assert(tweak.length === tweakBytes && unit.length > 0 && unit.length === into.length);
    assert(init!(context, null, null, null, tweak, mode) === 1, "OpenSSL refused a tweak");
    assert(run!(context, into, unit, unit.length) > 0, "OpenSSL refused a data unit");
  };
  contexts.register(cipher, context);
  assert(init!(context, aes256Xts!(), null, key, null, mode) === 1, "OpenSSL refused a key");
  return cipher;
}

export function nodeCipher(key: Buffer, direction: Direction): UnitCipher {
  const secret = createSecretKey(key);
  const create = direction === "encrypt" ? createCipheriv : createDecipheriv;
  return (tweak, unit, into) => into.set(create("aes-256-xts", secret, tweak).update(unit));
}
