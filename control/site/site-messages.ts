import { z } from "zod";
import {
  formatVersions,
  UnknownVersionError,
  versionRefusal,
  withVersion,
} from "../../brick/format-versions.ts";
import type { Clock } from "../../brick/platform/platform.ts";
import type { SiteConnection } from "../../brick/platform/site-network.ts";
import { json, message, type RequestRow } from "../../brick/rpc/message.ts";
import { id128 } from "../state/command-row.ts";
import { expulsionNotice, siteAddresses } from "../state/mirrors/site-commands.ts";
import { pairingSecretHex } from "./site-token.ts";

/** The questions that sites ask about their pairing. An answer has the type of its question. */

/** Sites share no feature level, so each body has a version. Another one does not decode. */
function versioned<Value extends object>(schema: z.ZodType<Value>) {
  const plain = json(schema);
  const head = json(z.object({ version: z.literal(formatVersions["site message"]) }));
  return {
    schema,
    encode: (value: Value) => plain.encode(withVersion("site message", value)),
    decode: (body: Buffer) => head.decode(body) && plain.decode(body),
  };
}

/** Says why a body of another version cannot be read. Null for any other body. */
export function siteVersionRefusal(body: Buffer): string | null {
  return versionRefusal("site message", json(z.unknown()).decode(body), "the other site's message");
}

/** Longer than a command may wait for a leader, since the answer to an offer needs a commit. */
export const answerMsMax = 15_000;

/** Asks the token's site to pair. It is all that a connection which proved a token can do. */
export const siteOfferMessage = message({
  type: 200,
  level: 1,
  timeoutMs: answerMsMax,
  request: versioned(
    z.object({ clusterId: id128, addresses: siteAddresses, secret: pairingSecretHex }),
  ),
  reply: versioned(
    z.object({ outcome: z.enum(["paired", "refused", "unknown"]), why: z.string().max(300) }),
  ),
});

/** Null: no brick has a site port open. */
const addresses = siteAddresses.nullable();
const ports = versioned(z.object({ addresses, expelled: expulsionNotice.optional() }));

/** Exchanges the site ports of two paired sites. */
export const siteGreetingMessage = message({
  type: 201,
  level: 1,
  timeoutMs: answerMsMax,
  request: ports,
  reply: ports,
});

/** Ends any connection with a brick that has lost a forced quorum, and tells it to stop. */
export const siteRefusalMessage = message({
  type: 202,
  level: 2,
  request: versioned(expulsionNotice),
});

/**
 * Asks one question, and closes the connection. Null if no valid answer has come in time. Rejects
 * with an `UnknownVersionError` if the answer has another version.
 */
export function askOnce<Request, Reply>(
  clock: Clock,
  connection: SiteConnection,
  question: RequestRow<Request, Reply>,
  request: Request,
): Promise<Reply | null> {
  return new Promise((resolve, reject) => {
    const end = (reply: Reply | null) => {
      timer.cancel();
      connection.close();
      resolve(reply);
    };
    const timer = clock.after(question.timeoutMs, () => end(null));
    connection.handle({
      message: (type, body) => {
        const refusal = siteVersionRefusal(body);
        if (refusal !== null) reject(new UnknownVersionError(refusal));
        end(type === question.type ? question.reply.decode(body) : null);
      },
      closed: () => end(null),
    });
    connection.send(question.type, question.request.encode(request));
  });
}
