import { BlockCode } from "../../../brick/mirror/link/fec-block.ts";
import {
  type LinkMessage,
  readLinkMessage,
  sendLinkMessage,
} from "../../../brick/mirror/link/link-messages.ts";
import { type Fec, PacketCipher } from "../../../brick/mirror/link/packet.ts";
import type { SharedBuffer } from "../../../brick/mirror/link/shared-buffer.ts";
import { StreamReceiver } from "../../../brick/mirror/link/stream-receiver.ts";
import { StreamSender } from "../../../brick/mirror/link/stream-sender.ts";
import { newLinkCounts } from "../../../brick/mirror/mirror-report.ts";
import { VirtualClock } from "../../bench/smoke-and-mirrors/virtual-clock.ts";

/** One end of a stream, whose other end the test plays. */

export function fecOf(dataPackets = 8, repairPackets = 3): Fec {
  const key = Buffer.from(Array.from({ length: 32 }, (_, at) => at));
  return { key, tag: Buffer.from("session1"), dataPackets, repairPackets };
}

export function packetsOf(offsetBytes: number, block: Buffer, fec = fecOf()): Buffer[] {
  const cipher = new PacketCipher(fec);
  return new BlockCode(fec)
    .encode(block)
    .map((payload, index) =>
      cipher.seal({ offsetBytes, lengthBytes: block.length, index }, payload),
    );
}

function commonParts() {
  const messages: LinkMessage[] = [];
  const failures: string[] = [];
  return {
    clock: new VirtualClock(),
    counts: newLinkCounts(),
    messages,
    failures,
    send: (type: number, body: readonly Buffer[]) => {
      messages.push(readLinkMessage(type, Buffer.concat(body))!);
    },
    failed: (why: string) => {
      failures.push(why);
    },
    /** The numbers of the messages of one kind that this end has sent. */
    said: (kind: LinkMessage["kind"]) =>
      messages.filter((message) => message.kind === kind).map(({ numbers }) => numbers),
  };
}

function tellerOf(end: StreamSender | StreamReceiver) {
  return (kind: LinkMessage["kind"], numbers: readonly number[], ...bytes: Buffer[]) =>
    sendLinkMessage(
      (type, body) => end.takeMessage(type, Buffer.concat(body)),
      kind,
      numbers,
      bytes,
    );
}

export function loneSender(rateBytes: number, fec: Fec | null = fecOf()) {
  const parts = commonParts();
  /** The callbacks of the packets that the sender has given to the socket. */
  const socket: ((isTaken: boolean) => void)[] = [];
  const sender = new StreamSender({
    ...parts,
    rateBytes,
    fec: fec && { ...fec, sendPacket: (_, sent) => socket.push(sent) },
    changed: () => {},
  });
  /** The kernel takes all packets, and time passes. */
  const flush = (forMs: number) => {
    parts.clock.runFor(0);
    for (const sent of socket.splice(0)) sent(true);
    parts.clock.runFor(forMs);
  };
  return { ...parts, sender, socket, flush, tell: tellerOf(sender) };
}

export function loneReceiver(windowBytes = 1_000_000, shared?: SharedBuffer) {
  const parts = commonParts();
  const received: Buffer[] = [];
  const receiver = new StreamReceiver({
    ...parts,
    fec: fecOf(),
    windowBytes,
    ...(shared && { shared }),
    received: (bytes) => received.push(bytes),
  });
  const take = (packets: readonly Buffer[]) => {
    for (const packet of packets) receiver.takePacket(packet);
  };
  return { ...parts, receiver, received, take, tell: tellerOf(receiver) };
}
