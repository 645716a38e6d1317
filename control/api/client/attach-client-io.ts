import { randomBytes } from "node:crypto";
import { withVersion } from "../../../brick/format-versions.ts";
import { type AdminReply, faultReply } from "../api.ts";
import {
  type AttachDetails,
  type AttachGrant,
  attachGrant,
  attachPath,
} from "../attach-protocol.ts";
import { type JoinToken, joinProof, openGrant, sealGrant } from "../join-token.ts";
import { postToBrick } from "./join-client-io.ts";
import { unreachedText, whyUnreached } from "./unreached.ts";

/**
 * The host's side of attach-protocol.ts. Each call tries the API addresses (HOST:PORT) in turn,
 * until a brick decides. The fault is "sign_in" if the cluster does not know the key.
 */

/** A host's iSCSI name, which is also its CHAP user, and its CHAP secret. */
export interface HostCredentials {
  readonly initiator: string;
  readonly secret: string;
}

/** Spends the token to give this host access to the volume. */
export async function registerHost(
  addresses: readonly string[],
  { initiator: host, secret: plain }: HostCredentials,
  volume: string,
  token: JoinToken,
): Promise<AdminReply<AttachGrant>> {
  const reply = await call(addresses, token.secret, (nonce) => {
    const sealed = sealGrant(token.secret, nonce, randomBytes(12), Buffer.from(plain));
    return { action: "register", host, volume, tokenId: token.id, secret: sealed.toString("hex") };
  });
  return grantIn(reply);
}

/** The volume's target and present portals, for a host that has registered. */
export async function showGrant(
  addresses: readonly string[],
  { initiator: host, secret }: HostCredentials,
  volume: string,
): Promise<AdminReply<AttachGrant>> {
  const details = { action: "show", host, volume } as const;
  return grantIn(await call(addresses, Buffer.from(secret), () => details));
}

/** Gives up the host's access, and removes it from the cluster. */
export function leaveCluster(
  addresses: readonly string[],
  { initiator: host, secret }: HostCredentials,
): Promise<AdminReply<unknown>> {
  return call(addresses, Buffer.from(secret), () => ({ action: "leave", host }));
}

function grantIn(reply: AdminReply<unknown>): AdminReply<AttachGrant> {
  if (!reply.ok) return reply;
  const value = attachGrant.safeParse(reply.value).data;
  if (value !== undefined) return { ok: true, value };
  return faultReply("failed", "the cluster's reply is not understood; upgrade END on this host");
}

async function call(
  addresses: readonly string[],
  key: Buffer,
  detailsOf: (nonce: Buffer) => AttachDetails,
): Promise<AdminReply<unknown>> {
  const unreached = [];
  let unavailable: AdminReply<unknown> | undefined;
  for (const address of addresses) {
    const nonce = randomBytes(32);
    const details = JSON.stringify(detailsOf(nonce));
    const proof = joinProof(key, attachPath, nonce, details).toString("hex");
    const request = withVersion("attach request", { nonce: nonce.toString("hex"), details, proof });
    try {
      const reply = opened(await postToBrick(address, attachPath, request), key, nonce, address);
      if (reply.ok || reply.fault.code !== "unavailable") return reply;
      unavailable = reply;
    } catch (error) {
      unreached.push({ address, why: whyUnreached(error) });
    }
  }
  return unavailable ?? faultReply("unavailable", unreachedText(unreached));
}

/** Anybody can forge what is not encrypted, so none of its text is passed on. */
function opened(text: string, key: Buffer, nonce: Buffer, address: string): AdminReply<unknown> {
  try {
    const outer: AdminReply<string> = JSON.parse(text);
    if (outer.ok)
      return JSON.parse(String(openGrant(key, nonce, Buffer.from(outer.value, "hex")) ?? ""));
    if (outer.fault.code === "invalid") {
      const why = "does not know this host's format version; upgrade the older END";
      return faultReply("unavailable", `the brick at ${address} ${why}`);
    }
    if (outer.fault.code === "refused") {
      return faultReply("sign_in", `the cluster at ${address} does not know this host`);
    }
    return faultReply("unavailable", `the brick at ${address} cannot reach its cluster; try again`);
  } catch {
    return faultReply("unavailable", `what answers at ${address} is not this cluster`);
  }
}
