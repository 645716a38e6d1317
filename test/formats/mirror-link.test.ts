import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { test } from "node:test";
import { linkMessages, sendLinkMessage } from "../../brick/mirror/link/link-messages.ts";
import { packetsOf } from "../testing/mirror/link-ends.ts";

/** Golden bytes of the link between sites. The key is the bytes 0 to 31, and the code is (8, 3). */

test("the packets of a block of one data packet have their golden bytes", () => {
  const packets = packetsOf(2 ** 32 + 5, Buffer.from("mirror"));
  const golden = [
    "73657373696f6e31 00000005 01 00 00 546f9f454cc4 5900445f51ed0e98b5fb66a1",
    "73657373696f6e31 00000005 01 00 01 b7ede2354b59 692f8af4357bc19d17c81eba",
    "73657373696f6e31 00000005 01 00 02 d6654970257f 625d6b71741d9e394d62b1e9",
    "73657373696f6e31 00000005 01 00 03 283026b623fc 21acbb232bae3c7d9aa7c7b9",
  ];
  assert.deepEqual(
    packets.map((packet) => packet.toString("hex")),
    golden.map((text) => text.replaceAll(" ", "")),
  );
});

test("the packets of a padded block of two groups have their golden hash", () => {
  const packets = packetsOf(7, Buffer.alloc(20_000, "smoke and mirrors"));
  assert.equal(
    createHash("sha256").update(Buffer.concat(packets)).digest("hex"),
    "184636cdf13aa63afb27b8bc8d5bfd3096e724d2ee5815f3fbf4accf87b26cf4",
  );
});

test("the messages of a stream have their golden types and bytes", () => {
  assert.deepEqual(
    Object.entries(linkMessages).map(([kind, { type }]) => `${type} ${kind}`),
    ["100 data", "101 heartbeat", "102 acknowledge", "103 resend", "104 loss"],
  );
  const bodies: Buffer[] = [];
  sendLinkMessage((_, body) => bodies.push(...body), "data", [2 ** 32 + 5], [Buffer.from("ab")]);
  assert.equal(Buffer.concat(bodies).toString("hex"), "00000001000000056162");
});
