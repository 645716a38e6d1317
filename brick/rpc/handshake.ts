import { createHash, createHmac, timingSafeEqual } from "node:crypto";
import { assert } from "../assert.ts";
import type { BrickNumber } from "../sizes.ts";

/**
 * Two bricks prove to each other that they know the cluster's secret before either accepts anything
 * else. The dialer proves first, so a stranger who connects learns nothing that would help to guess
 * the secret.
 *     dialer                        accepter
 *       hello(nonce)       ------>
 *                          <------   challenge(nonce)    or, at any step, refusal(reason)
 *
 * If either of them wants encryption, TLS 1.3 begins here. Its pre-shared key is derived from the
 * secret and from both records, so it is the proof, and no two connections have the same one.
 * Without encryption both send a proof instead:
 *
 *       proof(HMAC)        ------>
 *                          <------   welcome(HMAC)
 *
 * A brick that wants encryption never goes on without it. So nobody in the middle can talk two
 * bricks out of it, and the option can be changed on one brick after the other.
 *
 * During a rotation a brick holds two secrets. The hello has a tag for each secret of the dialer,
 * and the accepter chooses the newest that it holds too.
 *
 * Each step is one record, version 1, big-endian, 96 bytes:
 *
 *     offset  bytes  field
 *          0      4  magic "ENDh"
 *          4      1  version = 1
 *          5      1  step: 1 hello, 2 challenge, 3 proof, 4 welcome, 5 refusal
 *          6      2  number of the sending brick
 *          8      2  number of the brick it wants to reach; 0 in a hello: any
 *         10      1  reason of a refusal; else zero
 *         11      1  in hello and challenge 1 if the sender wants encryption; else zero
 *         12      1  in a hello 1 if the connection is for one inquiry only, 2 if it is for bulk
 *                    messages; else zero
 *         13      1  in a challenge 1 if the dialer must use its next secret; else zero
 *         14      2  in hello and challenge the oldest and the newest frame version of the
 *                    sender; else zero
 *         16     16  first half of the SHA-256 of the cluster id; zero in a refusal
 *         32     32  nonce: random in hello and challenge, zero in the others
 *         64     32  proof: HMAC-SHA256(secret, label || hello record || challenge record) in proof
 *                    (label "END dialer 1") and welcome (label "END accepter 1"); zero in a
 *                    challenge. In a hello the tags of the current and the next secret (or zeros):
 *                    the first half of HMAC-SHA256(secret, "END secret 1" || nonce)
 *
 * The key of TLS is HMAC-SHA256(secret, "END encryption 1" || hello record || challenge record).
 *
 * Each HMAC covers both nonces, both brick numbers, the cluster and all versions. So nobody in the
 * middle can make two bricks use an older version than the newest that both know.
 */
export const handshakeRecordBytes = 96;
export const nonceBytes = 32;
/** A shorter secret could be guessed from a recorded proof. */
const secretBytesMin = 16;

const handshakeMagic = 0x454e4468;
const handshakeVersion = 1;
const clusterBytes = 16;
const tagBytes = 16;
const step = { hello: 1, challenge: 2, proof: 3, welcome: 4, refusal: 5 };

/** In place of a brick number: accept whichever brick listens at the dialed address. */
export const anyBrick: BrickNumber = 0;

export const refusalReasons = {
  malformed: 1,
  version: 2,
  cluster: 3,
  brick: 4,
  proof: 5,
} as const;
export type RefusalReason = keyof typeof refusalReasons;

export const refusalTexts: Readonly<Record<RefusalReason, string>> = {
  malformed: "no handshake of a brick",
  version: "no version of frames in common",
  cluster: "another cluster",
  brick: "another brick number",
  proof: "another cluster secret",
};

/** A range of frame versions, both ends included. */
export interface FrameVersions {
  readonly oldest: number;
  readonly newest: number;
}

/** The frame versions of this build (frame.ts). */
const ownFrameVersions: FrameVersions = { oldest: 1, newest: 1 };

export interface HandshakeIdentity {
  self: BrickNumber;
  clusterId: string;
  secret: Buffer;
  /** The secret that a rotation is about to bring into force. It is accepted as well. */
  nextSecret?: Buffer | null;
  /** Whether this brick requires encryption. A connection is also encrypted if the peer does. */
  encrypt: boolean;
  /** True for a one-off, single-request connection, which must not replace the regular one. */
  isInquiry?: boolean;
  /** True for a connection beside the regular one (bulk-connections-io.ts). */
  isBulk?: boolean;
  /** Replaces the time limit of the handshake, for a long link. */
  deadlineMs?: number;
  /** Lets tests override the frame versions that this build supports. */
  frames?: FrameVersions;
}

export type HandshakeStep =
  /** Send this and wait for the next record. */
  | { type: "send"; record: Buffer }
  /** The peer is the brick it claims to be. Send the record, if any, and continue with frames. */
  | { type: "done"; record: Buffer | null; peer: BrickNumber; frameVersion: number }
  /** Send the record, if any, and begin TLS. The peer is proven once it has shown the same key. */
  | {
      type: "encrypt";
      record: Buffer | null;
      key: Buffer;
      peer: BrickNumber;
      frameVersion: number;
    }
  /** Send the record, if any, and close. */
  | { type: "refused"; record: Buffer | null; reason: RefusalReason };

/** One side of one handshake, without socket or clock: records in, records out. */
export class Handshake {
  readonly #identity: HandshakeIdentity;
  readonly #cluster: Buffer;
  readonly #nonce: Buffer;
  readonly #dialed: boolean;
  /** The secret that both sides prove. It is settled by the challenge. */
  secret: Buffer;
  #peer: BrickNumber;
  #awaited: number;
  #hello: Buffer | null = null;
  #challenge: Buffer | null = null;
  readonly #frames: FrameVersions;
  /** The newest version that both sides know; set by the first record of the peer. */
  #frameVersion = 0;

  /**
   * `nonce` must be new and from a secure generator. `peer` is the brick that we dial (`anyBrick`
   * if its number is unknown), or null if we accepted the connection.
   */
  constructor(identity: HandshakeIdentity, nonce: Buffer, peer: BrickNumber | null) {
    assert(identity.secret.length >= secretBytesMin, "the cluster secret is too short");
    assert(nonce.length === nonceBytes);
    this.#identity = identity;
    this.secret = identity.secret;
    this.#frames = identity.frames ?? ownFrameVersions;
    this.#nonce = nonce;
    this.#dialed = peer !== null;
    this.#peer = peer ?? 0;
    this.#awaited = this.#dialed ? step.challenge : step.hello;
    this.#cluster = createHash("sha256")
      .update(identity.clusterId, "utf8")
      .digest()
      .subarray(0, clusterBytes);
  }

  /** The peer's brick number: 0 until it is received, and unverified until the handshake ends. */
  get peer(): BrickNumber {
    return this.#peer;
  }

  /** Whether this is a one-off, single-request connection. Unverified until the handshake ends. */
  get isInquiry(): boolean {
    return this.#hello?.[12] === 1;
  }

  /** Whether this connection is for bulk messages. Unverified until the handshake ends. */
  get isBulk(): boolean {
    return this.#hello?.[12] === 2;
  }

  /** The dialer's first record. */
  hello(): Buffer {
    assert(this.#dialed && this.#hello === null);
    this.#hello = this.#encode(step.hello, this.#nonce, null);
    const { secret, nextSecret } = this.#identity;
    tagOf(secret, this.#nonce).copy(this.#hello, 64);
    if (nextSecret) tagOf(nextSecret, this.#nonce).copy(this.#hello, 64 + tagBytes);
    return this.#hello;
  }

  /** Processes the peer's next record: 96 untrusted bytes. */
  receive(record: Buffer): HandshakeStep {
    assert(record.length === handshakeRecordBytes);
    const fault = this.#check(record);
    if (fault !== null) return this.refuse(fault);
    switch (record[5]) {
      case step.hello: {
        this.#peer = record.readUInt16BE(6);
        // The caller's buffer may be reused before the proof arrives.
        this.#hello = Buffer.from(record);
        this.#challenge = this.#encode(step.challenge, this.#nonce, null);
        this.#challenge[13] = this.#chooseSecret(record);
        if (this.#encrypts(record)) return this.#encrypt(this.#challenge);
        this.#awaited = step.proof;
        return { type: "send", record: this.#challenge };
      }
      case step.challenge: {
        this.#peer = record.readUInt16BE(6);
        this.#challenge = Buffer.from(record);
        if (record[13] === 1) this.secret = this.#identity.nextSecret ?? this.secret;
        if (this.#encrypts(record)) return this.#encrypt(null);
        this.#awaited = step.welcome;
        return { type: "send", record: this.#encode(step.proof, null, this.#proof("dialer")) };
      }
      case step.proof: {
        if (!this.#proves(record, "dialer")) return this.refuse("proof");
        this.#awaited = 0;
        const welcome = this.#encode(step.welcome, null, this.#proof("accepter"));
        return { ...this.#done(), record: welcome };
      }
      case step.welcome: {
        if (!this.#proves(record, "accepter"))
          return { type: "refused", record: null, reason: "proof" };
        this.#awaited = 0;
        return { ...this.#done(), record: null };
      }
      default:
        return this.refuse("malformed");
    }
  }

  /**
   * Adopts the newest secret that the dialer holds too, and returns its place in the hello. Without
   * one, the handshake goes on and fails at the proof.
   */
  #chooseSecret(hello: Buffer): number {
    const { secret, nextSecret } = this.#identity;
    for (const place of [1, 0]) {
      const tag = hello.subarray(64 + place * tagBytes, 64 + (place + 1) * tagBytes);
      for (const own of [secret, nextSecret]) {
        if (!own || !timingSafeEqual(tag, tagOf(own, hello.subarray(32, 64)))) continue;
        this.secret = own;
        return place;
      }
    }
    return 0;
  }

  #done() {
    return { type: "done", peer: this.#peer, frameVersion: this.#frameVersion } as const;
  }

  /** Whether either side wants encryption. `record` is the peer's hello or challenge. */
  #encrypts(record: Buffer): boolean {
    return this.#identity.encrypt || record[11] === 1;
  }

  #encrypt(record: Buffer | null): HandshakeStep {
    this.#awaited = 0;
    return { ...this.#done(), type: "encrypt", record, key: this.#proof("encryption") };
  }

  /** Picks the newest version that both sides know; returns false if there is none. */
  #settle(record: Buffer): boolean {
    this.#frameVersion = Math.min(record[15]!, this.#frames.newest);
    return this.#frameVersion >= Math.max(record[14]!, this.#frames.oldest);
  }

  #check(record: Buffer): RefusalReason | null {
    if (record.readUInt32BE(0) !== handshakeMagic) return "malformed";
    if (record[4] !== handshakeVersion) return "version";
    if (this.#dialed && record[5] === step.refusal) return reasonOf(record[10]!);
    if (record[5] !== this.#awaited) return "malformed";
    const isProof = this.#awaited === step.proof || this.#awaited === step.welcome;
    if (record[10] !== 0 || record[11]! > 1) return "malformed";
    if (record[13]! > (this.#awaited === step.challenge ? 1 : 0)) return "malformed";
    if (record[12]! > (this.#awaited === step.hello ? 2 : 0)) return "malformed";
    if (isProof && (record[11] !== 0 || record.readUInt16BE(14) !== 0)) return "malformed";
    const zeros = isProof ? record.subarray(32, 64) : record.subarray(64, 96);
    if (this.#awaited !== step.hello && zeros.some((byte) => byte !== 0)) return "malformed";
    if (!record.subarray(16, 16 + clusterBytes).equals(this.#cluster)) return "cluster";
    if (!isProof && !this.#settle(record)) return "version";
    const from = record.readUInt16BE(6);
    const isOther = this.#peer !== anyBrick && from !== this.#peer;
    if (from === 0 || from === this.#identity.self || isOther) return "brick";
    const to = record.readUInt16BE(8);
    const isForAny = to === anyBrick && this.#awaited === step.hello;
    return to === this.#identity.self || isForAny ? null : "brick";
  }

  /** Ends the handshake. The accepter sends the reason; the dialer just closes. */
  refuse(reason: RefusalReason): HandshakeStep {
    this.#awaited = 0;
    if (this.#dialed) return { type: "refused", record: null, reason };
    return { type: "refused", record: encodeRefusal(this.#identity.self, reason), reason };
  }

  #proof(use: "dialer" | "accepter" | "encryption"): Buffer {
    assert(this.#hello !== null && this.#challenge !== null);
    return createHmac("sha256", this.secret)
      .update(`END ${use} 1`)
      .update(this.#hello)
      .update(this.#challenge)
      .digest();
  }

  #proves(record: Buffer, role: "dialer" | "accepter"): boolean {
    return timingSafeEqual(record.subarray(64, 96), this.#proof(role));
  }

  #encode(which: number, nonce: Buffer | null, proof: Buffer | null): Buffer {
    const record = Buffer.alloc(handshakeRecordBytes);
    let at = record.writeUInt32BE(handshakeMagic, 0);
    at = record.writeUInt8(handshakeVersion, at);
    at = record.writeUInt8(which, at);
    at = record.writeUInt16BE(this.#identity.self, at);
    at = record.writeUInt16BE(this.#peer, at) + 6;
    at += this.#cluster.copy(record, at);
    at += nonce === null ? nonceBytes : nonce.copy(record, at);
    at += proof === null ? 32 : proof.copy(record, at);
    if (proof === null) {
      record[11] = this.#identity.encrypt ? 1 : 0;
      const { isInquiry, isBulk } = this.#identity;
      if (which === step.hello) record[12] = isInquiry ? 1 : isBulk ? 2 : 0;
      record[14] = this.#frames.oldest;
      record[15] = this.#frames.newest;
    }
    assert(at === handshakeRecordBytes);
    return record;
  }
}

/** Whether the hello was made with this secret. It proves nothing: it may be a recorded one. */
export function isHelloWith(secret: Buffer, hello: Buffer): boolean {
  return timingSafeEqual(hello.subarray(64, 64 + tagBytes), tagOf(secret, hello.subarray(32, 64)));
}

function tagOf(secret: Buffer, nonce: Buffer): Buffer {
  const digest = createHmac("sha256", secret).update("END secret 1").update(nonce).digest();
  return digest.subarray(0, tagBytes);
}

export function encodeRefusal(self: BrickNumber, reason: RefusalReason): Buffer {
  const record = Buffer.alloc(handshakeRecordBytes);
  record.writeUInt32BE(handshakeMagic, 0);
  record.writeUInt8(handshakeVersion, 4);
  record.writeUInt8(step.refusal, 5);
  record.writeUInt16BE(self, 6);
  record.writeUInt8(refusalReasons[reason], 10);
  return record;
}

function reasonOf(code: number): RefusalReason {
  for (const [reason, number] of Object.entries(refusalReasons)) {
    if (number === code) return reason as RefusalReason;
  }
  return "malformed";
}
