import { z } from "zod";
import { nameSchema } from "../names.ts";

/** Schemas for the users and API tokens of the HTTP API. */

/** The size limit of a certificate chain, and of a private key. */
export const certificateCharactersMax = 32 * 1024;

/** The certificates in a PEM text, without any private key or other text between them. */
export function pemCertificates(text: string): string[] {
  return text.match(/-----BEGIN CERTIFICATE-----[\w+/=\s]+-----END CERTIFICATE-----/g) ?? [];
}

export const sealedKey = z
  .string()
  .max(2 * certificateCharactersMax)
  .regex(/^(?:[0-9a-f]{2})+$/, "lower-case hex digits");

export const userName = nameSchema(
  /^[a-z0-9](?:[a-z0-9._-]{0,30}[a-z0-9])?$/,
  "is not a user name: 1 to 32 of a-z, 0-9, '.', '_' and '-', beginning and ending with a letter or digit",
);

export const apiTokenName = nameSchema(
  /^[A-Za-z0-9](?:[A-Za-z0-9._-]{0,61}[A-Za-z0-9])?$/,
  "is not a name for a token: 1 to 63 letters, digits, '.', '_' and '-', beginning and ending with a letter or digit",
);

export const tokenClientId = z.string().regex(/^[0-9a-f]{32}$/, "is not an id of 32 hex digits");

/** The account that asks for a token or a link. It is absent for a holder of the cluster secret. */
export const maker = z.object({ kind: z.enum(["user", "token"]), name: apiTokenName }).optional();

export const credentialId = z
  .string()
  .regex(/^[0-9a-f]{16}$/, "is not an id of 16 hex digits, as `endisk credential list` shows them");
