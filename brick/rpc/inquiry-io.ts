import type { BrickNumber } from "../sizes.ts";
import { parseAddress } from "./address.ts";
import { Connection } from "./connection-io.ts";
import type { HandshakeIdentity } from "./handshake.ts";
import { inquiryMessage } from "./message.ts";

/** The client side of `Inquiries` (host.ts): connects, sends one question, and disconnects. */
export function inquire(
  identity: HandshakeIdentity,
  { peer, address, timeoutMs }: { peer: BrickNumber; address: string; timeoutMs: number },
  question: Buffer,
): Promise<Buffer | null> {
  const { promise, resolve } = Promise.withResolvers<Buffer | null>();
  const hangUp = () => connection.close({ code: "closed", detail: "the inquiry is over" });
  const deadline = setTimeout(hangUp, timeoutMs);
  const connection: Connection = new Connection(
    { ...identity, isInquiry: true },
    {
      authenticated: () => connection.send([inquiryMessage(question)]),
      message: (_connection, { body }) => {
        resolve(Buffer.concat(body));
        hangUp();
      },
      closed: () => {
        clearTimeout(deadline);
        resolve(null);
      },
    },
    { peer, ...parseAddress(address) },
  );
  return promise;
}
