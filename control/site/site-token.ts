import { createHash, createHmac } from "node:crypto";
import { z } from "zod";
import type { Pairing } from "../../brick/platform/site-network.ts";
import { json } from "../../brick/rpc/message.ts";
import { counter, id128 } from "../state/command-row.ts";
import { siteAddresses } from "../state/mirrors/site-commands.ts";

/** A site token says where its cluster is, and opens that cluster's site ports for one pairing. */

export const pairingSecretHex = z.string().regex(/^[0-9a-f]{64}$/);

const fields = z.object({
  id: id128,
  secret: pairingSecretHex,
  clusterId: id128,
  addresses: siteAddresses,
  /** When it expires, in ms since 1970. It is for messages: the token's cluster decides. */
  expiresMs: counter.max(8e15),
});
export type SiteToken = z.infer<typeof fields>;
const codec = json(fields);

/** The cluster state holds no secret of a token: each brick derives it. */
export function tokenPairing(clusterSecret: Buffer, id: string): Pairing {
  const secret = createHmac("sha256", clusterSecret).update(`endisk site token 1 ${id}`).digest();
  return { id, secret, side: 1 };
}

export function siteTokenText(token: SiteToken): string {
  const body = Buffer.concat(codec.encode(token)).toString("base64url");
  return `endisk-site1.${body}.${checksumOf(body)}`;
}

/** Null if the text is no site token, or a damaged one. Line breaks, as from mail, are ignored. */
export function parseSiteToken(text: string): SiteToken | null {
  const [, body, checksum] = /^endisk-site1\.([\w-]+)\.(\w+)$/.exec(text.replace(/\s/g, "")) ?? [];
  if (body === undefined || checksum !== checksumOf(body)) return null;
  return codec.decode(Buffer.from(body, "base64url"));
}

function checksumOf(body: string): string {
  return createHash("sha256").update(body).digest("hex").slice(0, 8);
}
