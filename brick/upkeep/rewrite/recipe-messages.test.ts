import assert from "node:assert/strict";
import { test } from "node:test";
import { putStatus } from "../../chunk/chunk-messages.ts";
import { zeroKey } from "../../map/table/grain.ts";
import { chunkMakeMessage, sourceUnreadable } from "./recipe-messages.ts";

const key = Buffer.alloc(32, 0xaa);
const part = { firstSector: 0, sectorCount: 8, chunkSector: 2, chunkSectors: 16, key, owner: 7 };
const plain = { ...part, holders: [1, 2] };
const coded = { ...part, firstSector: 8, owner: 0, holders: [1, 0, 3], dataFragments: 2 };
const requestOf = (...parts: (typeof plain)[]) => ({
  gcEpoch: 3,
  recipes: [{ owner: 2 ** 40, branch: 4, grain: 5, parts }],
});
const bodyOf = (...parts: (typeof plain)[]) =>
  Buffer.concat(chunkMakeMessage.request.encode(requestOf(...parts)));
const { decode } = chunkMakeMessage.request;

test("a recipe reads back with the forms of its old chunks, and only at its whole length", () => {
  const body = bodyOf(plain, coded);
  assert.deepEqual(decode(body), requestOf(plain, coded));
  for (let length = 0; length < body.length; length += 1) {
    assert.equal(decode(body.subarray(0, length)), null, `${length} bytes`);
  }
  assert.equal(decode(Buffer.concat([body, Buffer.alloc(1)])), null);
});

test("a recipe that leaves a sector of the new chunk open is malformed", () => {
  const zeros = { ...part, chunkSector: 0, chunkSectors: 8, key: zeroKey, owner: 0, holders: [] };
  for (const parts of [[], [coded], [plain, { ...coded, firstSector: 9 }], [zeros]]) {
    assert.equal(decode(bodyOf(...parts)), null);
  }
});

test("a reply with an unknown status or a partial key is malformed", () => {
  const results = [putStatus.stored, sourceUnreadable].map((status) => ({ status, key }) as never);
  const reply = { results, missing: [{ key, brick: 258 }] };
  const body = Buffer.concat(chunkMakeMessage.reply.encode(reply));
  assert.deepEqual(chunkMakeMessage.reply.decode(body), reply);
  assert.equal(chunkMakeMessage.reply.decode(body.subarray(0, -1)), null);
  assert.equal(chunkMakeMessage.reply.decode(Buffer.from(body).fill(9, 4, 5)), null);
});
