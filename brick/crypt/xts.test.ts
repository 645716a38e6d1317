import assert from "node:assert/strict";
import { createCipheriv } from "node:crypto";
import { test } from "node:test";
import { giveBack } from "../memory/lent-memory.ts";
import { Prng } from "../platform/prng.ts";
import { sectorBytes } from "../sizes.ts";
import {
  dataKeyBytes,
  isDataKey,
  nodeCipher,
  openSslCipher,
  unitSectors,
  wholeUnits,
  Xts,
} from "./xts.ts";

const hex = (text: string) => Buffer.from(text.replaceAll(/\s/g, ""), "hex");

/** One data unit by IEEE 1619 §5.3, from AES alone. */
function referenceUnit(key: Buffer, tweak: Buffer, unit: Buffer): Uint8Array {
  const aes = (half: Buffer, blocks: Uint8Array) =>
    createCipheriv("aes-256-ecb", half, null).update(blocks);
  const mask = Buffer.alloc(unit.length);
  aes(key.subarray(32), tweak).copy(mask);
  for (let at = 16; at < mask.length; at += 1) {
    const carry = at % 16 === 0 ? (mask[at - 1]! >> 7) * 0x87 : mask[at - 17]! >> 7;
    mask[at] = (mask[at - 16]! << 1) ^ carry;
  }
  const masked = (bytes: Buffer) => bytes.map((byte, at) => byte ^ mask[at]!);
  return masked(aes(key.subarray(0, 32), masked(unit)));
}

function reference(key: Buffer, firstSector: number, data: Buffer): Buffer {
  const parts: Uint8Array[] = [];
  const endSector = firstSector + data.length / sectorBytes;
  for (let at = firstSector; at < endSector;) {
    const whole = at % unitSectors === 0 && at + unitSectors <= endSector;
    const count = whole ? unitSectors : 1;
    const tweak = Buffer.alloc(16);
    tweak.writeBigUInt64LE(BigInt(at));
    const from = (at - firstSector) * sectorBytes;
    parts.push(referenceUnit(key, tweak, data.subarray(from, from + count * sectorBytes)));
    at += count;
  }
  return Buffer.concat(parts);
}

for (const cipherOf of [openSslCipher, nodeCipher]) {
  test(`${cipherOf.name} matches the IEEE 1619 test vectors 10 to 12`, () => {
    const key = hex(`2718281828459045235360287471352662497757247093699959574966967627
    3141592653589793238462643383279502884197169399375105820974944592`);
    const plain = Buffer.from(Array.from({ length: 512 }, (_, at) => at & 0xff));
    const begins: readonly (readonly [number, string])[] = [
      [0xff, "1c3b3a102f770386e4836c99e370cf9bea00803f5e482357a4ae12d414a3e63b"],
      [0xffff, "77a31251618a15e6b92d1d66dffe7b50b50bad552305ba0217a610688eff7e11"],
      [0xffffff, "e387aaa58ba483afa7e8eb469778317ecf4cf573aa9d4eac23f2cdf914e4e200"],
    ];
    const xts = new Xts(key, cipherOf);
    for (const [sector, begin] of begins) {
      const stored = xts.encrypt(sector, [plain]);
      assert.equal(stored.subarray(0, 32).toString("hex"), begin, `data unit ${sector}`);
      assert.deepEqual(xts.decrypt(sector, stored), plain);
    }
  });

  test(`${cipherOf.name} matches the standard's formula at any address, however the input is split`, () => {
    const prng = new Prng(1619);
    for (let round = 0; round < 30; round += 1) {
      const key = prng.fill(Buffer.alloc(dataKeyBytes));
      const xts = new Xts(key, cipherOf);
      const far = prng.chance(0.3) ? 2 ** 32 - 64 : prng.between(0, 2 ** 44 - 128);
      const firstSector = far + prng.between(0, 127);
      const data = prng.fill(Buffer.alloc(prng.between(1, 128) * sectorBytes));
      const splitAt = prng.between(0, data.length);
      const stored = xts.encrypt(firstSector, [data.subarray(0, splitAt), data.subarray(splitAt)]);
      assert.deepEqual(stored, reference(key, firstSector, data));
      assert.deepEqual(xts.decrypt(firstSector, stored), data);
    }
  });

  test(`${cipherOf.name} keeps its key when the keyring wipes the buffer`, () => {
    const key = new Prng(1).fill(Buffer.alloc(dataKeyBytes));
    const data = Buffer.alloc(sectorBytes);
    const [xts, expected] = [new Xts(key, cipherOf), reference(key, 0, data)];
    key.fill(0);
    assert.deepEqual(xts.encrypt(0, [data]), expected);
  });
}

test("OpenSSL gets no memory that is too short or has been given back", () => {
  const key = new Prng(2).fill(Buffer.alloc(dataKeyBytes));
  const [unit, gone] = [Buffer.alloc(sectorBytes), Buffer.alloc(sectorBytes)];
  giveBack(gone);
  const cipher = openSslCipher(key, "encrypt");
  assert.throws(() => cipher.apply(Buffer.alloc(16), unit, unit.subarray(0, 16)));
  assert.throws(() => cipher.apply(Buffer.alloc(16), unit, gone));
  assert.throws(() => cipher.apply(Buffer.alloc(8), unit, unit));
  assert.throws(() => new Xts(key).decrypt(0, gone), /given back/);
});

test("part of an encrypted range can be decrypted alone if it covers whole XTS units", () => {
  const prng = new Prng(7);
  const key = prng.fill(Buffer.alloc(dataKeyBytes));
  const xts = new Xts(key);
  for (let round = 0; round < 500; round += 1) {
    const startSector = prng.between(0, 127);
    const stopSector = prng.between(startSector + 1, 128);
    const data = prng.fill(Buffer.alloc((stopSector - startSector) * sectorBytes));
    const stored = xts.encrypt(startSector, [data]);
    const firstSector = prng.between(startSector, stopSector - 1);
    const endSector = prng.between(firstSector + 1, stopSector);
    const part = wholeUnits({ startSector, stopSector }, firstSector, endSector);
    assert.ok(part.firstSector >= startSector && part.endSector <= stopSector);
    assert.ok(part.firstSector <= firstSector && part.endSector >= endSector);
    const inside = (sector: number) => (sector - startSector) * sectorBytes;
    const found = stored.subarray(inside(part.firstSector), inside(part.endSector));
    const wanted = data.subarray(inside(part.firstSector), inside(part.endSector));
    assert.deepEqual(xts.decrypt(part.firstSector, found), wanted);
  }
});

test("the same plaintext at another address gives different ciphertext", () => {
  const xts = new Xts(new Prng(3).fill(Buffer.alloc(dataKeyBytes)));
  const data = Buffer.alloc(8 * sectorBytes, 0x41);
  assert.notDeepEqual(xts.encrypt(0, [data]), xts.encrypt(8, [data]));
});

test("a key with equal halves, or of another length, is refused", () => {
  const half = new Prng(4).fill(Buffer.alloc(dataKeyBytes / 2));
  assert.equal(isDataKey(Buffer.concat([half, half])), false);
  assert.equal(isDataKey(half), false);
  assert.throws(() => new Xts(Buffer.concat([half, half])));
});
