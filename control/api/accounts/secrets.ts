import { createHash, scrypt, timingSafeEqual } from "node:crypto";
import type { PasswordHash } from "../../../brick/cluster/records/accounts.ts";

/** Generates and hashes passwords, session cookies, API tokens and login codes. */

/** Random 256-bit secrets cannot be guessed, so a fast unsalted hash is enough to store them. */
const secretBytes = 32;
export const passwordCharactersMin = 10;
export const passwordCharactersMax = 200;
/** OWASP's scrypt parameters for 16 MiB of memory. `Attempts` runs one hash at a time. */
const scryptCost = { N: 2 ** 14, r: 8, p: 5, maxmem: 64 * 1024 * 1024 };
const hashBytes = 32;
const saltBytes = 16;

export type RandomBytes = (bytes: number) => Buffer;

/** Generates a random secret for a session cookie, an API token or a login link. */
export function makeSecretText(random: RandomBytes): string {
  return random(secretBytes).toString("base64url");
}

/** The cluster stores only this hash of a cookie, token or code. */
export function secretHash(secret: string): string {
  return createHash("sha256").update("endisk account secret 1").update(secret).digest("hex");
}

export async function hashPassword(password: string, random: RandomBytes): Promise<PasswordHash> {
  const salt = random(saltBytes);
  return { salt: salt.toString("hex"), hash: (await derive(password, salt)).toString("hex") };
}

/** The record of a user who has not chosen a password. No password has this hash. */
export const noPassword: PasswordHash = {
  salt: "00".repeat(saltBytes),
  hash: "00".repeat(hashBytes),
};

export async function isPassword(password: string, { salt, hash }: PasswordHash): Promise<boolean> {
  return timingSafeEqual(
    await derive(password, Buffer.from(salt, "hex")),
    Buffer.from(hash, "hex"),
  );
}

/** Hashes a password for an unknown user, so that timing does not reveal which users exist. */
export async function isNobodysPassword(password: string): Promise<false> {
  await derive(password, Buffer.alloc(saltBytes));
  return false;
}

function derive(password: string, salt: Buffer): Promise<Buffer> {
  return new Promise((resolve, reject) => {
    // Normalize the password, because Unicode has several encodings of the same text.
    scrypt(password.normalize("NFKC"), salt, hashBytes, scryptCost, (error, key) => {
      if (error === null) resolve(key);
      else reject(error);
    });
  });
}
