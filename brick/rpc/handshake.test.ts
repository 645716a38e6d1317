import assert from "node:assert/strict";
import { test } from "node:test";
import {
  anyBrick,
  encodeRefusal,
  Handshake,
  type HandshakeIdentity,
  nonceBytes,
} from "./handshake.ts";

const secret = Buffer.alloc(32, "secret");
const identity = (self: number, overrides: Partial<HandshakeIdentity> = {}): HandshakeIdentity => ({
  self,
  clusterId: "cluster",
  secret,
  encrypt: false,
  ...overrides,
});
const nonce = (fill: number) => Buffer.alloc(nonceBytes, fill);

/**
 * Brick 1 dials brick 2; `spoil` may alter each record in transit. Returns for each side the peer
 * that it accepted and any TLS key, or why it refused.
 */
function shake(
  options: {
    dialer?: Partial<HandshakeIdentity>;
    accepter?: Partial<HandshakeIdentity>;
    peer?: number;
  },
  spoil: (record: Buffer, at: number) => Buffer = (record) => record,
) {
  const dialer = new Handshake(identity(1, options.dialer), nonce(1), options.peer ?? 2);
  const accepter = new Handshake(identity(2, options.accepter), nonce(2), null);
  let record = spoil(Buffer.from(dialer.hello()), 0);
  const ends: { accepter?: string; dialer?: string } = {};
  for (let at = 1; at < 6; at += 1) {
    const who = at % 2 === 1 ? "accepter" : "dialer";
    const next = (who === "accepter" ? accepter : dialer).receive(record);
    if (next.type === "done") ends[who] = `peer ${next.peer}`;
    if (next.type === "encrypt") ends[who] = `peer ${next.peer} ${next.key.toString("hex")}`;
    if (next.type === "refused") ends[who] = `refused ${next.reason}`;
    if (next.record === null) break;
    record = spoil(Buffer.from(next.record), at);
  }
  return ends;
}

test("two bricks of a cluster accept each other", () => {
  assert.deepEqual(shake({}), { accepter: "peer 1", dialer: "peer 2" });
});

test("during a rotation, two bricks accept each other if they have any secret in common", () => {
  const [a, b, c] = ["a", "b", "c"].map((fill) => Buffer.alloc(32, fill));
  const holdings = [[a], [b], [a, b], [a, c], [b, c], [b, b]];
  const held = ([secret, nextSecret]: (Buffer | undefined)[]) => ({
    secret: secret!,
    nextSecret: nextSecret ?? null,
  });
  for (const dials of holdings) {
    for (const accepts of holdings) {
      const isShared = dials.some((secret) => accepts.includes(secret));
      const { dialer } = shake({ dialer: held(dials), accepter: held(accepts) });
      assert.equal(dialer, isShared ? "peer 2" : "refused proof", `${dials} ${accepts}`);
    }
  }
});

const keyOf = (end: string | undefined) => end?.split(" ")[2];

test("a connection is encrypted if either brick wants it", () => {
  const keys = new Set<string>();
  for (const [dials, accepts] of [
    [true, false],
    [false, true],
    [true, true],
  ]) {
    const ends = shake({ dialer: { encrypt: dials! }, accepter: { encrypt: accepts! } });
    const key = keyOf(ends.dialer);
    assert.match(key ?? "", /^[0-9a-f]{64}$/);
    assert.deepEqual(ends, { accepter: `peer 1 ${key}`, dialer: `peer 2 ${key}` });
    keys.add(key!);
  }
  assert.equal(keys.size, 3, "the key depends on what was said");
});

test("a man in the middle cannot downgrade a connection to plaintext", () => {
  const conceal = (record: Buffer) => {
    record[11] = 0;
    return record;
  };
  for (const options of [{ dialer: { encrypt: true } }, { accepter: { encrypt: true } }]) {
    const { dialer, accepter } = shake(options, conceal);
    for (const end of [dialer, accepter]) assert.doesNotMatch(end ?? "", /^peer \d$/);
    assert.ok(keyOf(dialer) === undefined || keyOf(dialer) !== keyOf(accepter));
  }
});

test("different secrets or altered handshake records yield different TLS keys", () => {
  const encrypt = true;
  const stranger = shake({ dialer: { encrypt, secret: Buffer.alloc(32, "guess") } });
  assert.notEqual(keyOf(stranger.dialer), keyOf(stranger.accepter));
  for (let at = 0; at < 2; at += 1) {
    for (let byte = 0; byte < 96; byte += 1) {
      const ends = shake({ dialer: { encrypt }, accepter: { encrypt } }, (record, index) => {
        if (index === at) record[byte]! ^= 0x10;
        return record;
      });
      const keys = [keyOf(ends.dialer), keyOf(ends.accepter)];
      assert.ok(keys[0] === undefined || keys[0] !== keys[1], `record ${at}, byte ${byte}`);
    }
  }
});

test("a brick may dial a peer of unknown number and learn it, but cannot connect to itself", () => {
  assert.deepEqual(shake({ peer: anyBrick }), { accepter: "peer 1", dialer: "peer 2" });
  const refused = { accepter: "refused brick", dialer: "refused brick" };
  assert.deepEqual(shake({ dialer: { self: 2 }, peer: anyBrick }), refused);
});

test("a wrong secret, cluster id or brick number is refused with that reason", () => {
  const cases: [Parameters<typeof shake>[0], string][] = [
    [{ dialer: { secret: Buffer.alloc(32, "guess") } }, "refused proof"],
    [{ dialer: { clusterId: "other" } }, "refused cluster"],
    [{ peer: 3 }, "refused brick"],
    [{ dialer: { self: 2 }, peer: 2 }, "refused brick"],
  ];
  for (const [options, end] of cases) {
    assert.deepEqual(shake(options), { accepter: end, dialer: end });
  }
});

test("two bricks agree on the newest frame version that both know", () => {
  const settled = (dialer: [number, number], accepter: [number, number]) => {
    const range = ([oldest, newest]: [number, number]) => ({ frames: { oldest, newest } });
    const dialing = new Handshake(identity(1, range(dialer)), nonce(1), 2);
    const accepting = new Handshake(identity(2, range(accepter)), nonce(2), null);
    const challenge = accepting.receive(Buffer.from(dialing.hello()));
    if (challenge.type === "refused") {
      const told = dialing.receive(challenge.record!);
      assert.equal(told.type === "refused" && told.reason, challenge.reason);
      return challenge.reason;
    }
    const proof = dialing.receive(challenge.record!);
    const welcome = accepting.receive(proof.record!);
    const done = dialing.receive(welcome.record!);
    assert.ok(welcome.type === "done" && done.type === "done");
    assert.equal(welcome.frameVersion, done.frameVersion);
    return done.frameVersion;
  };
  assert.equal(settled([1, 1], [1, 1]), 1);
  assert.equal(settled([1, 3], [1, 1]), 1);
  assert.equal(settled([1, 1], [1, 3]), 1);
  assert.equal(settled([2, 4], [1, 3]), 3);
  assert.equal(settled([2, 4], [1, 1]), "version");
  assert.equal(settled([1, 1], [2, 2]), "version");
});

test("a version range altered in transit fails the handshake", () => {
  const frames = { oldest: 1, newest: 3 };
  for (const at of [0, 1]) {
    const dialer = new Handshake(identity(1, { frames }), nonce(1), 2);
    const accepter = new Handshake(identity(2, { frames }), nonce(2), null);
    const narrowed = (record: Buffer, index: number) => {
      const copy = Buffer.from(record);
      if (index === at) copy[15] = 1;
      return copy;
    };
    const challenge = accepter.receive(narrowed(dialer.hello(), 0));
    const proof = dialer.receive(narrowed(challenge.record!, 1));
    const end = accepter.receive(proof.record!);
    assert.equal(end.type === "refused" && end.reason, "proof");
  }
});

test("a changed bit in any record fails the handshake", () => {
  for (let at = 0; at < 4; at += 1) {
    for (let byte = 0; byte < 96; byte += 1) {
      const ends = shake({}, (record, index) => {
        if (index === at) record[byte]! ^= 0x10;
        return record;
      });
      // The dialer always fails. The accepter may succeed only if the last record was corrupted.
      assert.notEqual(ends.dialer, "peer 2", `record ${at}, byte ${byte}`);
      if (at < 3) assert.notEqual(ends.accepter, "peer 1", `record ${at}, byte ${byte}`);
    }
  }
});

test("a handshake proof that is replayed, or reflected to its sender, is refused", () => {
  const dialer = new Handshake(identity(1), nonce(1), 2);
  const first = new Handshake(identity(2), nonce(2), null);
  const hello = Buffer.from(dialer.hello());
  const challenge = first.receive(hello);
  assert.equal(challenge.type, "send");
  const proof = dialer.receive(challenge.record!);
  assert.equal(proof.type, "send");
  assert.equal(first.receive(proof.record!).type, "done");

  const second = new Handshake(identity(2), nonce(3), null);
  second.receive(hello);
  const refused = second.receive(proof.record!);
  assert.deepEqual(refused, {
    type: "refused",
    record: encodeRefusal(2, "proof"),
    reason: "proof",
  });

  // The dialer's own proof, sent back as a welcome, is not accepted.
  const reflected = Buffer.from(proof.record!);
  reflected[5] = 4;
  reflected.writeUInt16BE(2, 6);
  reflected.writeUInt16BE(1, 8);
  assert.deepEqual(dialer.receive(reflected), { type: "refused", record: null, reason: "proof" });
});

test("a handshake record that arrives out of order is refused as malformed", () => {
  const accepter = new Handshake(identity(2), nonce(2), null);
  const dialer = new Handshake(identity(1), nonce(1), 2);
  const hello = Buffer.from(dialer.hello());
  assert.equal(accepter.receive(hello).type, "send");
  const again = accepter.receive(hello);
  assert.ok(again.type === "refused" && again.reason === "malformed");
});
