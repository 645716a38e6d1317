import { z } from "zod";
import { shardsMax } from "../../brick/cluster/cluster-state.ts";
import { json, message } from "../../brick/rpc/message.ts";
import { brickFacts, brickHealth, spacePressure } from "../state/bricks/brick-schema.ts";
import { limits } from "../state/limits/limits.ts";

/**
 * What a brick sends to the Raft leader every `keepaliveEveryMs`. The answer is the brick's lease.
 * Both are JSON: fields may be added, and unknown ones are ignored.
 */

const counter = z.number().int().min(0).max(Number.MAX_SAFE_INTEGER);
const text = z.string().max(255);

/** A replica's status in its shard's current view. Fields with nothing to report are absent. */
const shardStatus = z.object({
  shard: counter,
  view: counter,
  /** Set by a candidate (a replica being added) once it has caught up with the primary. */
  complete: z.boolean().optional(),
  /** Set by a primary that has stopped serving this view. */
  released: z.boolean().optional(),
  /** Set by a primary whose shard is empty. */
  empty: z.boolean().optional(),
  /** Set by a replica that cannot trust its data and has stopped serving. */
  damaged: z.boolean().optional(),
  /** Set by a primary: the pass (`markPassOf`) in which it has marked all chunks of its shard. */
  marked: counter.optional(),
});
export type ShardStatus = z.infer<typeof shardStatus>;

const keepalive = z.object({
  clusterId: text,
  uuid: text,
  boot: counter,
  incarnation: text,
  /** The sender's clock at sending, echoed in the answer. */
  sentMs: z.number(),
  /** The sender's date at sending. */
  wallMs: z.number().optional(),
  peerAddress: text,
  portalAddress: text,
  apiAddress: text,
  domain: text,
  machine: z.object({ name: text, kernel: text }).optional(),
  deviceClass: brickFacts.deviceClass,
  capacityBytes: counter,
  usedBytes: counter,
  full: z.boolean(),
  pressure: spacePressure.optional(),
  /** True if the brick's log had a torn tail, which was truncated at startup. */
  cut: z.boolean(),
  /** Present if the brick ever ran from an older copy of its disk; see `Lineage.rolledBackBoot`. */
  rolledBackBoot: counter.optional(),
  /** The brick was declared lost, and has since discarded its map replicas. */
  discarded: z.boolean(),
  shards: z.array(shardStatus).max(shardsMax),
  /** The range of feature levels (cluster format versions) that the brick's build supports. */
  levels: z.object({ oldest: counter, newest: counter }),
  health: brickHealth,
  /** See `DiskLatency`. */
  diskLatency: z.object({ bestMs: counter, worstMs: counter, pendingMs: counter }).optional(),
  /** Impaired bricks that are down with the last copy of a chunk, in the shards that it leads. */
  lastHolders: z.array(counter).max(limits.bricks.max).optional(),
  /** Garbage that waits for collection. Absent if there is too little to collect. */
  garbage: z
    .object({
      /** The brick requests garbage collection up to this epoch. */
      wantedEpoch: counter,
      /** The brick is short of space. */
      urgent: z.boolean(),
    })
    .optional(),
  /** The result of the check of this GC epoch's marks, while the leader waits for it. */
  marksChecked: z.object({ epoch: counter, hasPassed: z.boolean() }).optional(),
  /** Uuids of volumes written since their last recovery point, in shards where it is primary. */
  changed: z.array(text).max(limits.journals.max).optional(),
});
export type Keepalive = z.infer<typeof keepalive>;

const answer = z.discriminatedUnion("type", [
  /** Grants a lease starting at `sentMs`, usable once the brick has applied `stateVersion`. */
  z.object({
    type: z.literal("lease"),
    sentMs: z.number(),
    boot: counter,
    leaseMs: z.number().min(0).max(60_000),
    stateVersion: counter,
    /** All replicas of the shards that the brick leads have Raft's log up to here. */
    storedIndex: counter.optional(),
    /** The cluster's date, if the leader knows it. */
    dateMs: z.number().optional(),
    /** Shards whose primary this brick must stop being, each with the view that this applies to. */
    release: z.array(z.object({ shard: counter, view: counter })).max(shardsMax),
  }),
  /** A redirect: the answering brick is not the Raft leader. `leader` is 0 if unknown. */
  z.object({
    type: z.literal("elsewhere"),
    leader: z.number().int().min(0).max(65_535),
    /** The leader's address; null if the answering brick does not know it. */
    at: z.object({ address: text, boot: counter }).nullable(),
  }),
  /** No lease is granted: the brick is not marked up yet, or is not allowed in the cluster. */
  z.object({
    type: z.literal("refused"),
    code: text,
    message: z.string().max(1024),
  }),
]);
export type KeepaliveAnswer = z.infer<typeof answer>;

/**
 * Reports a brick's state to the Raft leader, and renews its lease. It times out with the lease.
 */
export const keepaliveMessage = message({
  type: 2,
  level: 1,
  request: json(keepalive),
  reply: json(answer),
});
