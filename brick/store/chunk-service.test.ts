import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { test } from "node:test";
import { SimWorld } from "../../test/sim/platform/sim-platform.ts";
import {
  chunkGetMessage,
  chunkHasMessage,
  chunkPutMessage,
  chunkSharedMessage,
  decodeChunkGetReply,
  decodeChunkHasReply,
  decodeChunkPutReply,
  encodeChunkGet,
  encodeChunkHas,
  encodeChunkPut,
  getStatus,
  putStatus,
} from "../chunk/chunk-messages.ts";
import { chunkKey } from "../chunk/key.ts";
import { hashSliceBytes, outboardOf } from "../chunk/outboard.ts";
import { noOwner, type Owner } from "../chunk/owner.ts";
import { chunkPutsMessage, decodeChunkPutsReply, encodeChunkPuts } from "../chunk/puts-messages.ts";
import {
  chunkSlicesMessage,
  decodeSliceReply,
  encodeSliceRequest,
  type SliceRequest,
} from "../chunk/slice-messages.ts";
import { Calls } from "../rpc/calls.ts";
import type { MessageKind } from "../rpc/message.ts";
import { KiB, MiB } from "../sizes.ts";
import { serveChunks } from "./chunk-service.ts";
import { Store } from "./store.ts";

const origin = { branch: 1, grain: 2, firstSector: 0, sequence: 3 };

async function serviceOf(world: SimWorld) {
  const platform = world.platform(1);
  const opened = Store.open(platform, {
    capacityBytes: 16 * MiB,
    segmentBytes: 1 * MiB,
    participants: [],
    identity: { clusterId: "00".repeat(16), brick: 1, uuid: "cd".repeat(16) },
  });
  const store = await world.complete(opened);
  serveChunks(new Calls(platform), store, 1);
  const client = world.platform(2);
  const addresses = new Map([
    [1, "1:1"],
    [2, "2:2"],
  ]);
  platform.network.setPeers(addresses);
  client.network.setPeers(addresses);
  const calls = new Calls(client);
  const ask = (type: MessageKind, body: readonly Buffer[]): Promise<Buffer> => {
    const answered = new Promise<Buffer>((resolve, reject) => {
      calls.call(1, type, body, 1000, (reply) => {
        if (reply.ok) resolve(reply.body);
        else reject(new Error(reply.fault.code));
      });
    });
    return world.complete(answered);
  };
  return { store, ask };
}

test("other bricks can put, look up and get chunks", async () => {
  const { ask } = await serviceOf(new SimWorld(7));
  const bytes = Buffer.alloc(4096, 5);
  const key = chunkKey(bytes);
  const other = chunkKey(Buffer.alloc(4096, 6));
  const put = encodeChunkPut(key, origin, bytes, 0);
  assert.equal(decodeChunkPutReply(await ask(chunkPutMessage, put)), putStatus.stored);
  assert.equal(decodeChunkPutReply(await ask(chunkPutMessage, put)), putStatus.deduplicated);
  const has = await ask(chunkHasMessage, encodeChunkHas([other, key]));
  assert.deepEqual(decodeChunkHasReply(has), [false, true]);
  const got = await ask(chunkGetMessage, encodeChunkGet([key, other]));
  assert.deepEqual(decodeChunkGetReply([got]), [
    { status: getStatus.found, bytes },
    { status: getStatus.absent },
  ]);
});

test("a chunk counts as shared once two owners have claimed it", async () => {
  const world = new SimWorld(7);
  const { store, ask } = await serviceOf(world);
  const chunks = [1, 2, 3].map((fill) => Buffer.alloc(64 * KiB, fill));
  const keys = chunks.map((bytes) => chunkKey(bytes));
  const put = (at: number, owner: Owner) =>
    ask(chunkPutMessage, encodeChunkPut(keys[at]!, origin, chunks[at]!, 0, "new", owner));
  for (const at of [0, 1, 2, 0]) await put(at, 10 + at);
  await put(1, 20);
  const copied = [{ key: keys[2]!, owner: noOwner }];
  await world.complete(store.chunks.protectMany({ gcEpoch: 0, source: "other", chunks: copied }));
  const shared = decodeChunkHasReply(await ask(chunkSharedMessage, encodeChunkHas(keys)));
  assert.deepEqual(shared, [false, true, true], "sent twice; written twice; copied");
});

test("bytes that do not match their key are not stored", async () => {
  const { store, ask } = await serviceOf(new SimWorld(8));
  const bytes = Buffer.alloc(4096, 5);
  const key = chunkKey(bytes);
  bytes[9] = 0;
  const reply = await ask(chunkPutMessage, encodeChunkPut(key, origin, bytes, 0));
  assert.equal(decodeChunkPutReply(reply), putStatus.bad);
  assert.equal(store.chunks.has(key), false);
});

test("each put in a batched message gets its own status", async () => {
  const world = new SimWorld(10);
  const { store, ask } = await serviceOf(world);
  const toPut = (bytes: Buffer, key = chunkKey(bytes)) => {
    return {
      key,
      owner: noOwner,
      origin,
      data: [bytes],
      lengthBytes: bytes.length,
      purpose: "new",
    } as const;
  };
  const [first, second] = [Buffer.alloc(4096, 1), Buffer.alloc(8192, 2)];
  const damaged = toPut(Buffer.alloc(4096, 3), chunkKey(Buffer.alloc(4096, 4)));
  const puts = encodeChunkPuts([toPut(first), damaged, toPut(second), toPut(first)], 0);
  const { stored, deduplicated, bad, noSpace } = putStatus;
  const statuses = async (body: readonly Buffer[]) =>
    decodeChunkPutsReply(await ask(chunkPutsMessage, body));
  assert.deepEqual(await statuses(puts), [stored, bad, stored, deduplicated]);
  // Messages may arrive twice.
  assert.deepEqual(await statuses(puts), [deduplicated, bad, deduplicated, deduplicated]);
  assert.equal(store.chunks.has(damaged.key), false);
  const read = await world.complete(store.chunks.read(chunkKey(second)));
  assert.deepEqual(read, { ok: true, bytes: second });
  // Fills the store. Chunks that are already there are still deduplicated.
  let refused = 0;
  for (let seed = 10; seed < 400 && refused === 0; seed += 1) {
    const more = [1, 2, 3].map((part) => Buffer.alloc(64 * KiB, `${seed} ${part}`));
    const chunks = [...more.map((bytes) => toPut(bytes)), toPut(first)];
    const answers = await statuses(encodeChunkPuts(chunks, 0));
    assert.equal(answers?.length, 4);
    assert.equal(answers[3], deduplicated);
    for (const [at, bytes] of more.entries()) {
      assert.ok(answers[at] === stored || answers[at] === noSpace);
      assert.equal(store.chunks.has(chunkKey(bytes)), answers[at] === stored);
    }
    refused = answers.filter((status) => status === noSpace).length;
  }
  assert.ok(refused > 0);
});

test("a brick serves the slices that a chunk has, of which the last may be short", async () => {
  const { ask } = await serviceOf(new SimWorld(9));
  const bytes = randomBytes(36 * KiB);
  const key = chunkKey(bytes);
  const small = Buffer.alloc(4096, 3);
  for (const chunk of [bytes, small]) {
    await ask(chunkPutMessage, encodeChunkPut(chunkKey(chunk), origin, chunk, 0));
  }
  const wishes: SliceRequest[] = [
    { key, first: 0, count: 1, inBlocks: false, withOutboard: true },
    { key, first: 1, count: 2, inBlocks: false, withOutboard: false },
    // Three bad requests: past the chunk's end, a chunk too small to slice, and an absent chunk.
    { key, first: 2, count: 2, inBlocks: false, withOutboard: true },
    { key: chunkKey(small), first: 0, count: 1, inBlocks: false, withOutboard: true },
    {
      key: chunkKey(Buffer.alloc(4096, 4)),
      first: 0,
      count: 1,
      inBlocks: false,
      withOutboard: true,
    },
  ];
  for (let round = 0; round < 2; round += 1) {
    const results = decodeSliceReply(await ask(chunkSlicesMessage, encodeSliceRequest(wishes)));
    const absent = { status: getStatus.absent };
    const found = { status: getStatus.found };
    const slices = (first: number, count: number) =>
      bytes.subarray(first * hashSliceBytes, (first + count) * hashSliceBytes);
    const outboard = outboardOf(bytes);
    assert.deepEqual(results, [
      { ...found, outboard, bytes: slices(0, 1) },
      { ...found, outboard: null, bytes: slices(1, 2) },
      absent,
      absent,
      absent,
    ]);
  }
});

test("a brick keeps the outboard of a chunk that it has received and verified", async (t) => {
  const { store, ask } = await serviceOf(new SimWorld(10));
  const expect = t.mock.method(store.chunks.slices, "expect");
  const bytes = randomBytes(64 * KiB);
  await ask(chunkPutMessage, encodeChunkPut(chunkKey(bytes), origin, bytes, 0));
  assert.deepEqual(expect.mock.calls[0]?.result, outboardOf(bytes));
});
