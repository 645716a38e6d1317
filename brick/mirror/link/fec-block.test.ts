import assert from "node:assert/strict";
import { test } from "node:test";
import { fecOf } from "../../../test/testing/mirror/link-ends.ts";
import { Prng } from "../../platform/prng.ts";
import { BlockAssembly, BlockCode } from "./fec-block.ts";
import { PacketCipher, payloadBytesMax } from "./packet.ts";

const prng = new Prng(47);

/** The block that the payloads restore without the lost ones, or null. */
function restore(code: BlockCode, length: number, payloads: Buffer[], lost: number[]) {
  const assembly = new BlockAssembly(code, length);
  for (const [index, payload] of payloads.entries()) {
    if (!lost.includes(index)) assembly.add(index, payload);
  }
  return assembly.isComplete ? assembly.restore() : null;
}

test("a group of (8, 3) is restored after every pattern of up to 3 losses, and of no more", () => {
  const code = new BlockCode(fecOf());
  for (let dataCount = 1; dataCount <= 8; dataCount += 1) {
    const block = prng.fill(Buffer.alloc(dataCount * payloadBytesMax - 5));
    const payloads = code.encode(block);
    assert.equal(payloads.length, dataCount + 3);
    for (let pattern = 0; pattern < 2 ** payloads.length; pattern += 1) {
      const lost = [...payloads.keys()].filter((index) => (pattern >> index) & 1);
      const restored = restore(code, block.length, payloads, lost);
      assert.ok(lost.length <= 3 ? restored?.equals(block) : restored === null, `lost ${lost}`);
    }
  }
});

test("a full block survives a burst of 18 losses anywhere", () => {
  const code = new BlockCode(fecOf());
  const block = prng.fill(Buffer.alloc(code.blockBytesMax));
  const payloads = code.encode(block);
  assert.equal(payloads.length, 66);
  for (let first = 0; first <= 66 - 18; first += 1) {
    const lost = Array.from({ length: 18 }, (_, at) => first + at);
    assert.ok(restore(code, block.length, payloads, lost)?.equals(block), `from ${first}`);
  }
});

test("blocks of any length, offset and code pass through packets with c losses a group", () => {
  for (let round = 0; round < 150; round += 1) {
    const fec = fecOf(prng.between(1, 48), prng.pick([0, 1, 3, 8, 48]));
    const [code, cipher] = [new BlockCode(fec), new PacketCipher(fec)];
    const lengthBytes = prng.pick([
      1,
      1425,
      code.blockBytesMax,
      prng.between(1, code.blockBytesMax),
    ]);
    const offsetBytes = prng.pick([0, 2 ** 32 - 1, 2 ** 32, 2 ** 50 + 7]);
    const nearBytes = Math.max(0, offsetBytes + prng.between(-(2 ** 30), 2 ** 30));
    const block = prng.fill(Buffer.alloc(lengthBytes));
    const payloads = code.encode(block).map((payload, index) => {
      const packet = cipher.seal({ offsetBytes, lengthBytes, index }, payload);
      const header = cipher.readHeader(packet, nearBytes)!;
      assert.deepEqual(header, { offsetBytes, lengthBytes, index });
      return cipher.open(header, packet)!;
    });
    const burst = code.layoutOf(lengthBytes).groupCount * fec.repairPackets;
    const first = prng.between(0, payloads.length - burst);
    const lost = Array.from({ length: burst }, (_, at) => first + at);
    assert.ok(restore(code, lengthBytes, payloads, lost)?.equals(block), `round ${round}`);
  }
});

test("no two packets of a session are encrypted with the same nonce", () => {
  const cipher = new PacketCipher(fecOf());
  const sealed = [0, 16, 2 ** 32].flatMap((offsetBytes) =>
    [0, 1].map((index) => cipher.seal({ offsetBytes, lengthBytes: 16, index }, Buffer.alloc(16))),
  );
  assert.equal(new Set(sealed.map((packet) => packet.toString("hex", 15, 31))).size, 6);
});

test("OpenSSL's context and Node's cipher seal packets alike", () => {
  const fec = fecOf();
  const [direct, byNode] = [new PacketCipher(fec, true), new PacketCipher(fec, false)];
  for (const [index, lengthBytes] of [1, 1424, 16, 17].entries()) {
    const header = { offsetBytes: 2 ** 40, lengthBytes, index };
    const payload = new Prng(index).fill(Buffer.alloc(lengthBytes));
    assert.deepEqual(direct.seal(header, payload), byNode.seal(header, payload));
  }
});
