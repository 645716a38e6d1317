import type { IncomingMessage } from "node:http";
import type { RequestOptions } from "node:https";
import type { ConnectionOptions, TLSSocket } from "node:tls";
import { parseAddress } from "../../../brick/rpc/address.ts";
import { replyBytesMax } from "../call-limits.ts";
import {
  byHeader,
  exporterBytes,
  exporterLabel,
  memberCipher,
  memberIdentity,
  memberKey,
  memberProof,
  proofHeader,
} from "../member-key.ts";
import { readBody } from "../read-body-io.ts";

/** Sends one HTTPS request to a brick, authenticated by the cluster secret. */

export interface MemberRequest {
  /** "HOST:PORT". */
  readonly address: string;
  readonly clusterSecret: Buffer;
  /** The caller's name, for the event log. */
  readonly by: string;
  readonly method: "GET" | "POST";
  readonly path: string;
  readonly body: string;
  readonly timeoutMs: number;
  /** A shorter timeout for the TLS handshake, as a frozen brick accepts TCP but never replies. */
  readonly connectMs?: number;
  /** Called before the request leaves. Until then, the brick cannot have seen it. */
  onSend?(): void;
}

export interface HttpReply {
  readonly status: number;
  readonly body: string;
}

/** The server at the address does not know the cluster secret. */
export class NotMemberError extends Error {
  override readonly name = "NotMemberError";
}

/** The error message when the TLS handshake takes longer than `connectMs`. */
export const noGreeting = "no TLS handshake";

/** Rejects if there is no reply, or if the server is not a brick of this cluster. */
export async function sendWithSecret(asked: MemberRequest): Promise<HttpReply> {
  const { address, clusterSecret, by, method, path, body, timeoutMs } = asked;
  const psk = memberKey(clusterSecret);
  const options: RequestOptions & ConnectionOptions = {
    ...parseAddress(address),
    method,
    path,
    signal: AbortSignal.timeout(timeoutMs),
    agent: false,
    minVersion: "TLSv1.3",
    ciphers: memberCipher,
    pskCallback: () => ({ psk, identity: memberIdentity }),
    // Certificates are ignored: the check below requires that the pre-shared key was used.
    rejectUnauthorized: false,
    headers: {
      "content-type": "application/json",
      "content-length": Buffer.byteLength(body),
      [byHeader]: encodeURIComponent(by),
    },
  };
  // An `import` would also load node:https's unused exports, which slows every start.
  const request = process.getBuiltinModule("node:https").request(options);
  const { promise, resolve, reject } = Promise.withResolvers<IncomingMessage>();
  request.on("response", resolve);
  request.on("error", reject);
  const giveUp = () => request.destroy(new DOMException(noGreeting, "TimeoutError"));
  const connecting = setTimeout(giveUp, asked.connectMs ?? timeoutMs);
  request.on("close", () => clearTimeout(connecting));
  request.on("socket", (socket: TLSSocket) => {
    socket.once("secureConnect", () => {
      clearTimeout(connecting);
      // RFC 8446 §2.2: a handshake with a pre-shared key counts as a resumed session.
      if (!socket.isSessionReused()) {
        request.destroy(new NotMemberError("it has a certificate, but not the secret"));
        return;
      }
      const exported = socket.exportKeyingMaterial(exporterBytes, exporterLabel, Buffer.alloc(0));
      request.setHeader(proofHeader, memberProof(clusterSecret, exported));
      asked.onSend?.();
      request.end(body);
    });
  });
  const reply = await promise;
  const answer = await readBody(reply, replyBytesMax);
  if (answer === null) throw new Error(`the answer is larger than ${replyBytesMax} bytes`);
  return { status: reply.statusCode ?? 0, body: answer.toString("utf8") };
}
