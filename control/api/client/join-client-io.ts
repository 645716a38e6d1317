import { randomBytes } from "node:crypto";
import type { IncomingMessage } from "node:http";
import { parseAddress } from "../../../brick/rpc/address.ts";
import { type AdminReply, faultReply, type JoinDetails, type JoinGrant } from "../api.ts";
import type { JoinRequest } from "../api-server-io.ts";
import { requestBytesMax } from "../call-limits.ts";
import { type JoinToken, joinProof, openGrant } from "../join-token.ts";
import { readBody } from "../read-body-io.ts";
import { unreachedText, whyUnreached } from "./unreached.ts";

const joinTimeoutMs = 10_000;

/** Asks the cluster to admit a new brick. */
export async function joinCluster(
  address: string,
  token: JoinToken,
  joining: JoinDetails,
): Promise<AdminReply<JoinGrant>> {
  const nonce = randomBytes(32);
  const details = JSON.stringify(joining);
  const proof = joinProof(token.secret, token.id, nonce, details).toString("hex");
  const request = { tokenId: token.id, nonce: nonce.toString("hex"), details, proof };
  let reply: AdminReply<string>;
  try {
    reply = JSON.parse(await post(address, request));
  } catch (error) {
    const message = unreachedText([{ address, why: whyUnreached(String(error)) }]);
    return faultReply("unavailable", message);
  }
  if (!reply.ok) {
    if (reply.fault.code !== "refused") return reply;
    const why =
      "it was used already, has expired, was made before the secret was rotated, or is for another cluster";
    return faultReply("refused", `the brick at ${address} does not take this token: ${why}`);
  }
  const grant = openGrant(token.secret, nonce, Buffer.from(reply.value, "hex"));
  if (grant === null)
    return faultReply("refused", `what answers at ${address} does not know the token`);
  const { secret, ...granted } = JSON.parse(grant.toString("utf8"));
  return { ok: true, value: { ...granted, secret: Buffer.from(secret, "hex") } };
}

async function post(address: string, joining: JoinRequest): Promise<string> {
  // An `import` would also load 6 MiB of node:http's unused exports.
  const { request } = process.getBuiltinModule("node:http");
  const { promise, resolve, reject } = Promise.withResolvers<IncomingMessage>();
  const signal = AbortSignal.timeout(joinTimeoutMs);
  const options = { ...parseAddress(address), method: "POST", path: "/join", signal, agent: false };
  const asked = request(options, resolve);
  asked.on("error", reject);
  asked.end(JSON.stringify(joining));
  const reply = await promise;
  return String(await readBody(reply, requestBytesMax));
}
