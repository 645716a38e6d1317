import { z } from "zod";
import type { ChapAlgorithm, ChapRecord } from "../../brick/cluster/records/initiator-records.ts";
import { type SecretOwner, sealIvBytes, sealSecret } from "./secret-seal.ts";

/** Validates, generates and seals CHAP secrets. */

/** 96 bits: RFC 7143 §9.2.1 forbids shorter secrets without IPsec, and recommends 128 bits. */
const chapSecretBytesMin = 12;
/** The longest CHAP secret that the Windows initiator accepts. */
export const windowsSecretBytesMax = 16;
const chapSecretBytesMax = 128;

/** Why a secret is invalid, without showing it; null if it is valid. */
export function wrongSecret(secret: string): string | null {
  if (!/^[\x20-\x7e]*$/.test(secret)) {
    return "the secret may contain only printable ASCII characters";
  }
  if (secret.length < chapSecretBytesMin || secret.length > chapSecretBytesMax) {
    return `the secret has ${secret.length} bytes; it must have ${chapSecretBytesMin} to ${chapSecretBytesMax}`;
  }
  return null;
}

/** 16 printable bytes with 96 random bits, which every initiator accepts. */
export function makeChapSecret(random: (bytes: number) => Buffer): Buffer {
  return Buffer.from(random(12).toString("base64url"), "ascii");
}

export interface ChapCredentials {
  /** The initiator's name, or null for the discovery credentials. */
  readonly initiator: string | null;
  readonly user: string;
  readonly secret: Buffer;
  readonly weakest: ChapAlgorithm;
  /** The target's credentials for mutual CHAP, or null. */
  readonly mutual: { readonly user: string; readonly secret: Buffer } | null;
}

/** Encrypts the CHAP credentials for storage in the cluster state. */
export function sealedChap(
  clusterSecret: Buffer,
  { initiator, user, secret, weakest, mutual }: ChapCredentials,
  random: (bytes: number) => Buffer,
): ChapRecord {
  const seal = (prover: SecretOwner["prover"], proverUser: string, own: Buffer) =>
    sealSecret(clusterSecret, { initiator, prover, user: proverUser }, own, random(sealIvBytes));
  return {
    user,
    secret: seal("initiator", user, secret),
    weakest,
    mutual:
      mutual === null
        ? null
        : { user: mutual.user, secret: seal("target", mutual.user, mutual.secret) },
  };
}

/** A secret as the API takes it. */
export const chapSecret = z
  .string()
  .superRefine((text, context) => {
    const wrong = wrongSecret(text);
    if (wrong !== null) context.addIssue({ code: "custom", message: wrong });
  })
  .meta({ description: "12 to 128 printable characters; Windows takes 16 at most" });
