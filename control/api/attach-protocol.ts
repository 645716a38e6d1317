import { z } from "zod";
import { formatVersions } from "../../brick/format-versions.ts";
import { initiatorName } from "../state/hosts/access-schema.ts";
import { address, volumeName } from "../state/values.ts";
import { type JoinToken, parseJoinToken, tokenSecret } from "./join-token.ts";

/**
 * A host has no account, so it talks to POST /attach, outside the API's routes. The exchange is
 * that of a join (join-token.ts): the request proves a key without sending it, and the reply is
 * encrypted with that key, which authenticates the cluster to the host.
 *
 *     action     key                      effect
 *     register   an attach token          adds the host with its secret, and allows it the volume
 *     show       the host's CHAP secret   none: the reply has the present portals
 *     leave      the host's CHAP secret   revokes the host's access, and removes the host
 *
 * If a `show` names the volume by its uuid, and the grant has a secret of its own, that is the key.
 *
 * The host chooses its name and secret, and saves them first. If the reply to `register` is lost,
 * `show` returns the same, so a token never has to work twice.
 */

export const attachPath = "/attach";

/** The iSCSI names of the hosts that register themselves. Only these may `show` and `leave`. */
export const attachedHostPrefix = "iqn.2026-11.endisk.host:";

const tokenPrefix = "endisk-attach1-";

/** Returns the text of the token with this id, which is 16 hex digits. */
export function attachTokenText(clusterSecret: Buffer, id: string): string {
  return `${tokenPrefix}${id}-${attachTokenSecret(clusterSecret, id).toString("hex")}`;
}

/** It differs from the secret of a join token with the same id. */
export function attachTokenSecret(clusterSecret: Buffer, id: string): Buffer {
  return tokenSecret(clusterSecret, `attach ${id}`);
}

/** Returns null if the text is not an attach token. */
export function parseAttachToken(text: string): JoinToken | null {
  const [before, rest] = text.trim().split(tokenPrefix);
  return before === "" && rest !== undefined ? parseJoinToken(`endisk1-${rest}`) : null;
}

const hex = z.string().regex(/^(?:[0-9a-f]{2})+$/);
const host = initiatorName.startsWith(attachedHostPrefix);

/** What the host asks. `secret` is its CHAP secret, encrypted with the token like a reply. */
export const attachDetails = z.discriminatedUnion("action", [
  z.object({
    action: z.literal("register"),
    host,
    volume: volumeName,
    tokenId: hex.length(16),
    secret: hex,
  }),
  z.object({ action: z.literal("show"), host, volume: volumeName }),
  z.object({ action: z.literal("leave"), host }),
]);
export type AttachDetails = z.infer<typeof attachDetails>;

/** `details` stays JSON text, because the proof is computed over those bytes. */
export const attachRequest = z.object({
  version: z.literal(formatVersions["attach request"]),
  nonce: hex.length(64),
  details: z.string(),
  proof: hex,
});

const grantedPortal = z.object({
  /** The brick's number, which is also the tag of its portal group. */
  brick: z.int(),
  /** Equal for the bricks of one machine. */
  machine: z.string(),
  isUp: z.boolean(),
  /** Set for a brick on a spinning disk, if hosts should rather log in at one on flash. */
  isLastChoice: z.boolean().optional(),
  portalAddress: address,
  apiAddress: address,
});
export type GrantedPortal = z.infer<typeof grantedPortal>;

/** The reply to `register` and `show`. The host checks it, because root writes it into files. */
export const attachGrant = z.object({
  target: initiatorName,
  /** 32 hex digits. */
  wwn: hex.length(32),
  portals: z.array(grantedPortal),
});
export type AttachGrant = z.infer<typeof attachGrant>;
