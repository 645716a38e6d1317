import { inFile, type Mutant } from "./mutant.ts";

/** Bugs in the stream between two sites. */
export const mirrorLinkMutants: readonly Mutant[] = [
  ...inFile("brick/mirror/link/stream-sender.test.ts", [
    {
      name: "mirror link: network-sync answers before the last repair packet is sent",
      file: "brick/mirror/link/stream-sender.ts",
      text: "const unreportedCount = packets.length;",
      instead: "const unreportedCount = packets.length - 1;",
      scenario: "a write is sent only when the kernel has taken its last repair packet",
    },
    {
      name: "mirror link: packets in the socket's buffer count as sent",
      file: "brick/mirror/link/stream-sender.ts",
      text: " && this.#departures[0].carriedMs <= nowMs",
      instead: "",
      scenario: "a write is sent only when the line could have carried its last repair packet",
    },
    {
      name: "mirror link: a refused packet counts as sent",
      file: "brick/mirror/link/stream-sender.ts",
      text: "if (!isTaken) this.#gapEndBytes",
      instead: "if (!isTaken && packet.length === 0) this.#gapEndBytes",
      scenario: "behind a packet that the kernel refused, nothing is sent until it is acknowledged",
    },
    {
      name: "mirror link: writes behind a known gap count as sent",
      file: "brick/mirror/link/stream-sender.ts",
      text: "    this.#gapEndBytes = Math.max(this.#gapEndBytes, endBytes);\n",
      instead: "",
      scenario: "behind a retransmitted block, nothing is sent until it is acknowledged",
    },
    {
      name: "mirror link: FEC is trusted on a line that loses many packets",
      file: "brick/mirror/link/stream-sender.ts",
      text: "hasNoGap && this.#deps.counts.lossShare <= lossShareMax",
      instead: "hasNoGap",
      scenario: "while many packets are lost, only what is acknowledged counts as sent",
    },
    {
      name: "mirror link: bytes that never left can be acknowledged",
      file: "brick/mirror/link/stream-sender.ts",
      text: " || lengthBytes > this.#cutBytes",
      instead: "",
      scenario: "an impossible message ends the stream with a reason, and changes nothing",
    },
  ]),
  ...inFile("brick/mirror/link/stream-receiver.test.ts", [
    {
      name: "mirror link: a forged packet is used",
      file: "brick/mirror/link/packet.ts",
      text: "    } catch {\n      return null;",
      instead: "    } catch {\n      return payload;",
      scenario: "forged, truncated and foreign packets change nothing",
    },
    {
      name: "mirror link: a doubled packet counts twice towards its group",
      file: "brick/mirror/link/fec-block.ts",
      text: "return this.#hasArrived[index] === false;",
      instead: "return index < this.#hasArrived.length;",
      scenario: "doubled, reordered and replayed packets are delivered and counted once",
    },
    {
      name: "mirror link: bytes from TCP are delivered at any offset",
      file: "brick/mirror/link/stream-receiver.ts",
      text: "offsetBytes !== this.#deliveredBytes || ",
      instead: "",
      scenario: "an impossible message ends the stream with a reason, and delivers nothing",
    },
  ]),
  ...inFile("brick/mirror/link/fec-block.test.ts", [
    {
      name: "mirror link: the packets of a block share a nonce",
      file: "brick/mirror/link/packet.ts",
      text: "this.#nonce.writeUInt8(index, at);",
      instead: "this.#nonce.writeUInt8(0 * index, at);",
      scenario: "no two packets of a session are encrypted with the same nonce",
    },
  ]),
];
