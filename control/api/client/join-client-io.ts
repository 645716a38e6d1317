import { randomBytes } from "node:crypto";
import type { IncomingMessage } from "node:http";
import { withVersion } from "../../../brick/format-versions.ts";
import { parseAddress } from "../../../brick/rpc/address.ts";
import {
  type AdminReply,
  faultReply,
  type JoinCheck,
  type JoinDetails,
  type JoinGrant,
} from "../api.ts";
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
  type Sent = Omit<JoinGrant, "secret"> & { secret: string };
  const reply = await askWithToken<Sent>(address, token, joining);
  if (!reply.ok) return reply;
  return { ok: true, value: { ...reply.value, secret: Buffer.from(reply.value.secret, "hex") } };
}

/** Asks the cluster to connect to addresses of this machine. The token is not used up. */
export function checkJoin(
  address: string,
  token: JoinToken,
  connectTo: readonly string[],
): Promise<AdminReply<JoinCheck>> {
  return askWithToken(address, token, { connectTo });
}

/** Only a holder of the token can make the answer, so its form is trusted. */
async function askWithToken<Answer>(
  address: string,
  token: JoinToken,
  asked: object,
): Promise<AdminReply<Answer>> {
  const nonce = randomBytes(32);
  const details = JSON.stringify(asked);
  const proof = joinProof(token.secret, token.id, nonce, details).toString("hex");
  const request = withVersion("join request", {
    tokenId: token.id,
    nonce: nonce.toString("hex"),
    details,
    proof,
  });
  let reply: AdminReply<string>;
  try {
    reply = JSON.parse(await postToBrick(address, "/join", request satisfies JoinRequest));
  } catch (error) {
    const message = unreachedText([{ address, why: whyUnreached(error) }]);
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
  return { ok: true, value: JSON.parse(grant.toString("utf8")) };
}

/** Posts JSON without TLS or credentials, and returns the reply's text. Throws if there is none. */
export async function postToBrick(address: string, path: string, body: object): Promise<string> {
  // An `import` would also load 6 MiB of node:http's unused exports.
  const { request } = process.getBuiltinModule("node:http");
  const { promise, resolve, reject } = Promise.withResolvers<IncomingMessage>();
  const signal = AbortSignal.timeout(joinTimeoutMs);
  const options = { ...parseAddress(address), method: "POST", path, signal, agent: false };
  const asked = request(options, resolve);
  asked.on("error", reject);
  asked.end(JSON.stringify(body));
  const reply = await promise;
  return String(await readBody(reply, requestBytesMax));
}
