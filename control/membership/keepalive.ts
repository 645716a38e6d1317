import { z } from "zod";
import { brickHealth, spacePressure } from "../state/brick-commands.ts";
import { journalsMax } from "../state/snapshot-schema.ts";
import type { PeerPlace } from "./peers.ts";

/**
 * What a brick sends to the Raft leader every `keepaliveEveryMs`. The answer is the brick's lease.
 * Both are JSON with a version: fields may be added, and unknown ones are ignored.
 */
const keepaliveVersion = 1;
const keepaliveBytesMax = 1024 * 1024;
/** Shards reported in one keepalive. */
const shardStatusMax = 4096;

const counter = z.number().int().min(0).max(Number.MAX_SAFE_INTEGER);
const text = z.string().max(255);

/** What a replica reports on its view; absent fields mean "nothing new". */
const shardStatus = z.object({
  shard: counter,
  view: counter,
  /** A candidate that has become complete. */
  complete: z.boolean().optional(),
  /** A primary that answers nothing in this view any more. */
  released: z.boolean().optional(),
  /** A primary whose shard holds nothing. */
  empty: z.boolean().optional(),
  /** The replica cannot be trusted, and has stopped answering. */
  damaged: z.boolean().optional(),
  /**
   * A primary: the garbage collection epoch in which everything that its shard refers to is marked.
   */
  marked: counter.optional(),
});
export type ShardStatus = z.infer<typeof shardStatus>;

const keepalive = z.object({
  version: z.literal(keepaliveVersion),
  clusterId: text,
  uuid: text,
  boot: counter,
  incarnation: text,
  /** The sender's clock when it sent this; comes back in the answer. */
  sentMs: z.number(),
  peerAddress: text,
  portalAddress: text,
  apiAddress: text,
  domain: text,
  machine: z.object({ name: text, kernel: text }).optional(),
  capacityBytes: counter,
  usedBytes: counter,
  full: z.boolean(),
  pressure: spacePressure.optional(),
  /** The end of its log was torn and cut at the start. */
  cut: z.boolean(),
  /** See `setBackBoot` of Lineage; absent: it never was an older copy. */
  setBackBoot: counter.optional(),
  /** It counted as lost, and has discarded its map replicas since. */
  discarded: z.boolean(),
  shards: z.array(shardStatus).max(shardStatusMax),
  /** The feature levels that the brick's build knows. */
  levels: z.object({ oldest: counter, newest: counter }),
  /** The brick's view of its own health. */
  health: brickHealth,
  /** Garbage that waits for collection; absent when there is not enough. */
  garbage: z
    .object({
      /** Collection is wanted up to this epoch. */
      wantedEpoch: counter,
      /** The brick is short of space. */
      urgent: z.boolean(),
    })
    .optional(),
  /**
   * Volumes that were changed since the newest moment of their journals, in the shards that the
   * brick leads, by uuid; absent: none.
   */
  changed: z.array(text).max(journalsMax).optional(),
});
export type Keepalive = Omit<z.infer<typeof keepalive>, "version">;

const answer = z.discriminatedUnion("type", [
  /** The lease runs from `sentMs`, once the brick's own state has reached `stateVersion`. */
  z.object({
    type: z.literal("lease"),
    version: z.literal(keepaliveVersion),
    sentMs: z.number(),
    boot: counter,
    leaseMs: z.number().min(0).max(60_000),
    stateVersion: counter,
    /** Shards led by the brick that it should give up: it answers nothing in these views again. */
    release: z.array(z.object({ shard: counter, view: counter })).max(shardStatusMax),
  }),
  /** Another brick leads (0: unknown). */
  z.object({
    type: z.literal("elsewhere"),
    version: z.literal(keepaliveVersion),
    leader: z.number().int().min(0).max(65_535),
    /** Where the leader is reached; null: the brick that answers does not know it. */
    at: z.object({ address: text, boot: counter }).nullable(),
  }),
  /** Recorded, but no lease now: the brick is coming up, or may not take part. */
  z.object({
    type: z.literal("refused"),
    version: z.literal(keepaliveVersion),
    code: text,
    message: z.string().max(1024),
  }),
]);
export type KeepaliveAnswer =
  | {
      type: "lease";
      sentMs: number;
      boot: number;
      leaseMs: number;
      stateVersion: number;
      release: { shard: number; view: number }[];
    }
  | { type: "elsewhere"; leader: number; at: PeerPlace | null }
  | { type: "refused"; code: string; message: string };

export function encodeKeepalive(value: Keepalive): Buffer {
  return Buffer.from(JSON.stringify({ version: keepaliveVersion, ...value }));
}

/** null when the bytes are no keepalive of this version. */
export function decodeKeepalive(bytes: Buffer): Keepalive | null {
  return decodeJson(bytes, keepalive);
}

export function encodeAnswer(value: KeepaliveAnswer): Buffer {
  return Buffer.from(JSON.stringify({ version: keepaliveVersion, ...value }));
}

export function decodeAnswer(bytes: Buffer): KeepaliveAnswer | null {
  return decodeJson(bytes, answer);
}

/** null when the bytes are too long, no JSON, or not of that schema. */
export function decodeJson<Value>(bytes: Buffer, schema: z.ZodType<Value>): Value | null {
  if (bytes.length > keepaliveBytesMax) return null;
  try {
    const checked = schema.safeParse(JSON.parse(bytes.toString("utf8")));
    return checked.success ? checked.data : null;
  } catch {
    return null;
  }
}
