import { z } from "zod";
import type { Codec } from "../../brick/platform/codec.ts";
import type { Clock } from "../../brick/platform/platform.ts";
import type { SiteConnection } from "../../brick/platform/site-network.ts";
import { jsonCodec } from "../../brick/rpc/typed-call.ts";
import { id128 } from "../state/command-row.ts";
import { siteAddresses } from "../state/mirrors/site-commands.ts";
import { pairingSecretHex } from "./site-token.ts";

/** The questions that sites ask about their pairing. An answer has the type of its question. */
interface Question<Request, Reply> {
  readonly type: number;
  readonly request: Codec<Request>;
  readonly reply: Codec<Reply>;
}

/** Longer than a command may wait for a leader, since the answer to an offer needs a commit. */
export const answerMsMax = 15_000;

/** Asks the token's site to pair. It is all that a connection which proved a token can do. */
export const offer = {
  type: 200,
  request: jsonCodec(
    z.object({ clusterId: id128, addresses: siteAddresses, secret: pairingSecretHex }),
  ),
  reply: jsonCodec(
    z.object({ outcome: z.enum(["paired", "refused", "unknown"]), why: z.string().max(300) }),
  ),
};

/** Paired sites tell each other their site ports. Null: no brick has one open. */
const ports = jsonCodec(z.object({ addresses: siteAddresses.nullable() }));
export const greeting = { type: 201, request: ports, reply: ports };

/** Asks one question, and closes the connection. Null if no valid answer has come in time. */
export function askOnce<Request, Reply>(
  clock: Clock,
  connection: SiteConnection,
  question: Question<Request, Reply>,
  request: Request,
): Promise<Reply | null> {
  return new Promise((resolve) => {
    const end = (reply: Reply | null) => {
      timer.cancel();
      connection.close();
      resolve(reply);
    };
    const timer = clock.after(answerMsMax, () => end(null));
    connection.handle({
      message: (type, body) => end(type === question.type ? question.reply.decode(body) : null),
      closed: () => end(null),
    });
    connection.send(question.type, question.request.encode(request));
  });
}
