import assert from "node:assert/strict";
import { once } from "node:events";
import net from "node:net";
import tls from "node:tls";
import { inflateRawSync } from "node:zlib";
import { grainState } from "../../brick/cluster/snapshot-source.ts";
import type { Entry } from "../../brick/map/messages/entry.ts";
import { emptyTail } from "../../brick/map/messages/entry-tail.ts";
import { answerFetch, type Fetch, mergeLogs } from "../../brick/map/replica/recovery.ts";
import { encodeGrain } from "../../brick/map/table/grain.ts";
import { sessionMessage } from "../../brick/mirror/mirror-session.ts";
import { decodeRun, encodeRequest, replyTo } from "../../brick/mirror/resync-messages.ts";
import { parseAddress } from "../../brick/rpc/address.ts";
import { Handshake, type HandshakeIdentity } from "../../brick/rpc/handshake.ts";
import { RealSiteNetwork } from "../../brick/site/site-network-io.ts";
import { GiB, grainBytes } from "../../brick/sizes.ts";
import { BackupReads, backupReadMessage } from "../../control/backup/backup-reads.ts";

/**
 * Exchanges whose bytes no message row encodes. Each function lets the product's own ends talk
 * about fixed data, and returns what has travelled.
 */

const secret = Buffer.alloc(32, 7);
const grain = Buffer.alloc(grainBytes, "grain");

/** The records of a handshake, and the key for TLS if it ends in one. */
export function handshake(given: Partial<HandshakeIdentity>): Buffer[] {
  const identity = { clusterId: "cluster", secret, encrypt: false, ...given };
  const ends = [
    new Handshake({ ...identity, self: 1 }, Buffer.alloc(32, 1), 2),
    new Handshake({ ...identity, self: 2 }, Buffer.alloc(32, 2), null),
  ];
  const records = [ends[0]!.hello()];
  for (;;) {
    const step = ends[records.length % 2]!.receive(records.at(-1)!);
    assert.notEqual(step.type, "refused");
    if (step.record === null) return step.type === "encrypt" ? [...records, step.key] : records;
    records.push(step.record);
  }
}

/** Dials a real site port as docs/formats.md says. Returns the cipher that the port chooses. */
export async function siteCipher(): Promise<string> {
  const port = await new RealSiteNetwork(null).openPort("127.0.0.1:0");
  port.listen(
    () => [{ id: "pairing", secret, side: 1 }],
    () => {},
  );
  const identity = { self: 2, clusterId: "site pairing", secret, encrypt: true };
  const dialer = new Handshake(identity, Buffer.alloc(32, 1), 1);
  const socket = net.connect(parseAddress(port.address!));
  try {
    socket.write(dialer.hello());
    const step = dialer.receive((await once(socket, "data"))[0]);
    assert.equal(step.type, "encrypt");
    const pskCallback = () => ({ psk: step.key, identity: "END" });
    const secured = tls.connect({ socket, pskCallback, checkServerIdentity: () => undefined });
    await once(secured, "secureConnect");
    return secured.getCipher().name;
  } finally {
    socket.destroy();
    await port.close();
  }
}

export async function resyncReplies() {
  const snapshot = {
    sizeBytes: GiB,
    look: async () => Uint8Array.of(grainState.changed, grainState.empty, grainState.same),
    nextRun: async () => 5,
    async read(_grains: number[], noteLost: (grain: number) => void) {
      noteLost(3);
      return [grain, grain];
    },
  };
  const ask = (type: number, ...numbers: number[]) =>
    replyTo(type, encodeRequest(0, numbers), [snapshot as never]);
  const skip = await ask(sessionMessage.skip, 1);
  assert.equal(decodeRun(skip), 5);
  // Another zlib may deflate the same bytes differently.
  const look = inflateRawSync(await ask(sessionMessage.look, 1));
  return { types: sessionMessage, skip, look, hash: await ask(sessionMessage.hash, 2, 3) };
}

export async function backupReadReplies(): Promise<Buffer[]> {
  const replies: Buffer[] = [];
  let serve: (from: number, body: Buffer, reply: (parts: Buffer[]) => void) => void;
  const calls = {
    serve(_message: unknown, handler: typeof serve) {
      serve = handler;
    },
    async request(_brick: number, _message: unknown, request: never) {
      const body = Buffer.concat(backupReadMessage.request.encode(request));
      replies.push(Buffer.concat(await new Promise<Buffer[]>((reply) => serve(2, body, reply))));
      return replies.at(-1);
    },
  };
  const grains = [null, "damaged", grain];
  const nextData = async (from: number) => (from === 0 ? 9 : Promise.reject(new Error("why")));
  const reads = new BackupReads({
    calls,
    worker: { open: async () => ({ read: async () => grains, nextData }) },
    keys: { accessTo: () => ({}) },
    state: () => ({
      bricks: { 1: { status: "up", reachable: true } },
      repositories: { far: { id: "far", brick: 1 } },
      volumes: {},
    }),
  } as never);
  const backup = await reads.open({ restore: { repository: "far", backup: "backup" } } as never);
  assert.deepEqual(await backup.read(0, 3), grains);
  assert.equal(await backup.nextData(0), 9);
  await assert.rejects(backup.nextData(1), /: why$/);
  return replies;
}

const entry: Entry = {
  ...emptyTail,
  ...{ kind: "write", shard: 3, view: 4, op: 6, branch: 7, generation: 8, epoch: 9 },
  ...{ sequence: 11, lowWater: 10, grain: 12, grainCount: 0, clusterTimeMs: 13, gcEpoch: 14 },
  ...{ firstSector: 2, sectorCount: 1, chunkSector: 0, chunkSectors: 1, holders: [1, 2] },
  ...{ key: secret, owner: 15, inlineBytes: 512, inline: grain.subarray(0, 512) },
};

/** A new primary fetches two pages of an overlay, and an entry. */
export async function mapFetchReplies(): Promise<Buffer[]> {
  const bytes = encodeGrain({ op: 5, generation: 8, extents: [] });
  const record = { branch: 7, grain: 12, generation: 8, bytes };
  const replies: Buffer[] = [];
  const replica = {
    ...{ self: 1, shard: 3, view: null },
    effects: { mayCheckpoint: () => true, isTableFull: () => false },
    metadata: { promised: 4, commitOp: 5, overlays: [{ fromOp: 1, toOp: 5 }] },
    table: {
      scan: () => ({ entries: [record], next: replies.length === 0 ? record : null }),
      get: () => ({ op: 5 }),
    },
    pending: new Map([[entry.op, entry]]),
  } as never;
  const fetch: Fetch = async (_from, request) => {
    assert.ok(replies.length < 3, "the last page is not recognised");
    replies.push(Buffer.concat(answerFetch(replica, request)!));
    return replies.at(-1)!;
  };
  const steps = [
    { kind: "overlay", from: 2, firstOp: 1, lastOp: 5 },
    { kind: "entries", from: 2, firstOp: 6, lastOp: 6 },
  ];
  let fetched: Entry | undefined;
  // The failure to store ends the merge, once it has read all replies.
  const store = async (decoded: Entry) => {
    fetched = decoded;
    return false;
  };
  await mergeLogs(replica, 4, { steps, windows: "" } as never, fetch, store);
  assert.deepEqual(fetched?.inline, entry.inline);
  return replies;
}
