import { z } from "zod";
import { roles } from "../../brick/cluster/accounts.ts";

/** Schemas for the users and API tokens of the HTTP API. */

/** The size limit of a certificate chain, and of a private key. */
export const certificateCharactersMax = 32 * 1024;
const counter = z.int().min(0);
/** SHA-256 of a secret. */
const hash = z.string().regex(/^[0-9a-f]{64}$/, "64 lower-case hex digits");

export const userName = z
  .string()
  .regex(
    /^[a-z0-9](?:[a-z0-9._-]{0,30}[a-z0-9])?$/,
    "is not a user name: 1 to 32 of a-z, 0-9, '.', '_' and '-', beginning and ending with a letter or digit",
  );

export const apiTokenName = z
  .string()
  .regex(
    /^[A-Za-z0-9](?:[A-Za-z0-9._-]{0,61}[A-Za-z0-9])?$/,
    "is not a name for a token: 1 to 63 letters, digits, '.', '_' and '-', beginning and ending with a letter or digit",
  );

const password = z.object({ salt: z.string().regex(/^[0-9a-f]{32}$/), hash });
const role = z.enum(roles);

/** `nowMs` is the submitting brick's wall clock. Records that have expired by then are dropped. */
export const accountCommands = [
  z.object({
    type: z.literal("addLoginLink"),
    hash,
    role,
    endsMs: counter,
    nowMs: counter,
  }),
  /** Creates the user or replaces the password, and starts a session. */
  z.object({
    type: z.literal("useLoginLink"),
    hash,
    user: userName,
    password,
    session: hash,
    nowMs: counter,
  }),
  /** Also revokes all of the user's sessions except `session`. */
  z.object({ type: z.literal("setPassword"), user: userName, password, session: hash }),
  z.object({ type: z.literal("removeUser"), user: userName }),
  z.object({ type: z.literal("addSession"), hash, user: userName, nowMs: counter }),
  /** Records that the session was used. Bricks send it periodically, not for each request. */
  z.object({ type: z.literal("noteSession"), hash, nowMs: counter }),
  z.object({ type: z.literal("endSession"), hash }),
  z.object({
    type: z.literal("addApiToken"),
    hash,
    name: apiTokenName,
    role,
    endsMs: counter,
    nowMs: counter,
  }),
  z.object({ type: z.literal("removeApiToken"), name: apiTokenName }),
  /** Sets the TLS certificate that every brick presents to browsers. */
  z.object({
    type: z.literal("setCertificate"),
    chain: z.string().max(certificateCharactersMax),
    sealedKey: z
      .string()
      .max(2 * certificateCharactersMax)
      .regex(/^(?:[0-9a-f]{2})+$/, "lower-case hex digits"),
  }),
] as const;
