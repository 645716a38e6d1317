import { randomBytes } from "node:crypto";
import net from "node:net";
import type { BrickNumber } from "../sizes.ts";
import { parseAddress } from "./address.ts";
import { handshakeDeadlineMs } from "./connection-io.ts";
import {
  anyBrick,
  Handshake,
  type HandshakeIdentity,
  handshakeRecordBytes,
  nonceBytes,
  refusalTexts,
} from "./handshake.ts";

export type Listener =
  | { readonly type: "brick"; readonly number: BrickNumber }
  /** The asking brick itself listens at the address. */
  | { readonly type: "self" }
  /** No brick of this cluster answers there; `why` is a human-readable reason. */
  | { readonly type: "none"; readonly why: string };

/**
 * Finds out which brick of the cluster listens at an address, with the first half of a handshake.
 * The number is not proven yet; the connection made because of it must prove it.
 */
export function identifyBrick(identity: HandshakeIdentity, address: string): Promise<Listener> {
  const handshake = new Handshake(identity, randomBytes(nonceBytes), anyBrick);
  const { promise, resolve } = Promise.withResolvers<Listener>();
  const socket = net.connect({ ...parseAddress(address), noDelay: true });
  const end = (listener: Listener) => {
    resolve(listener);
    socket.destroy();
  };
  const nothing = (why: string) => end({ type: "none", why });
  const deadline = setTimeout(() => nothing("no answer"), handshakeDeadlineMs);
  let received = Buffer.alloc(0);
  socket.on("connect", () => socket.write(handshake.hello()));
  socket.on("error", (error) => nothing(error.message));
  socket.on("close", () => {
    clearTimeout(deadline);
    nothing("it hangs up");
  });
  socket.on("data", (bytes: Buffer) => {
    received = Buffer.concat([received, bytes]);
    if (received.length < handshakeRecordBytes) return;
    const next = handshake.receive(received.subarray(0, handshakeRecordBytes));
    if (next.type !== "refused") end({ type: "brick", number: handshake.peer });
    // We dialed "any brick", so a refusal over the brick number means the listener has our own.
    else if (next.reason === "brick") end({ type: "self" });
    else nothing(`it refuses: ${refusalTexts[next.reason]}`);
  });
  return promise;
}
