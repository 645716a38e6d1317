import type { Message } from "../platform/platform.ts";

/** All messages between bricks. Numbers are never reused. */
export const messageType = {
  /** control/raft: one Raft message. */
  raft: 1,
  /** control/membership: keepalive; the answer renews the lease. */
  keepalive: 2,
  /** control: a request forwarded to the Raft leader. */
  propose: 3,
  /** control/recovery: asks a replica to ignore older views and to report what it holds. */
  shardReport: 4,
  /** control/recovery: merge the reported logs on one brick. */
  shardMerge: 5,
  /** control: a brick's statistics for `endisk status`. */
  brickStats: 6,
  /** control: current and recent host activity on a brick, for the dashboard. */
  brickActivity: 7,
  trafficHistory: 8,
  /** backup: a repository operation, sent to the brick that serves the repository. */
  backupWork: 9,
  /** backup: read grains of a backup that a volume is being restored from. */
  backupRead: 10,
  /** rpc: link health; a message that is relayed around a broken link. */
  heartbeat: 11,
  relayed: 12,
  /**
   * control: tells the survivor with the newest log to force a quorum; announces expelled bricks.
   */
  forceQuorum: 13,
  expelled: 14,
  /** control/membership: exchanges progress counters, to detect a rolled-back disk. */
  lineage: 15,

  /** map: gateway to primary. */
  mapWrite: 16,
  mapLookup: 17,
  mapFence: 18,
  mapCancel: 19,
  /** map: between the replicas of a shard. */
  mapReplica: 20,
  /** map: in a shard recovery, the merging brick fetches log entries from the others. */
  mapFetch: 22,
  /** map: gateway to primary, changes of several grains at once. */
  mapGroup: 23,
  /** map: primary to gateway, invalidates a cached grain whose data has moved to another chunk. */
  mapForget: 24,
  /** map: reads a snapshot's extents from a primary; lists the grains changed between snapshots. */
  mapPast: 25,
  mapChanges: 26,

  /** control/audit: lists the files of the audit log that a brick has; sends one of them. */
  auditOffer: 30,
  auditPut: 31,

  /** chunk: store, fetch, ask whether chunks are present. */
  chunkPut: 32,
  chunkGet: 33,
  chunkHas: 34,
  /** chunk: fetch a chunk from another brick and keep it. */
  chunkCopy: 35,
  /** gc: marks chunks as live for this GC epoch; the reply says which of them are present. */
  chunkMark: 36,
  /** chunk: fetch parts of chunks. */
  chunkSlices: 37,
  /** chunk: asks a brick to fetch chunks that it should hold, according to the map, but lacks. */
  chunkHeal: 38,
  /** chunk: store several at once. */
  chunkPuts: 39,
  /** chunk: asks, for each chunk, whether more than one grain references it. */
  chunkShared: 47,

  /** crypt: store a new data key; fetch a missing one; ask whether a retired one is gone. */
  keyPut: 40,
  keyGet: 41,
  keyGone: 42,
  /** control: the leader hands a new cluster secret to a brick. */
  secretHandover: 43,
  /** control: asks a brick to restart into the build that is installed on its machine. */
  brickRestart: 64,

  /** volume: host commands that a portal forwards to the gateway that serves the volume. */
  volumeRead: 48,
  volumeWrite: 49,
  volumeUnmap: 50,
  volumeAllocation: 51,
  volumeCancel: 52,
  volumeCompareAndWrite: 53,
  volumeOrWrite: 54,
  volumeCopy: 55,
  /** volume: asks the brick that serves a volume to hand it over to another brick. */
  volumeMove: 56,
  /**
   * volume: asks whether a brick has applied a LUN's new state and drained the aborted commands.
   */
  unitSettle: 57,
  /** volume: more commands from a portal to the gateway. */
  volumeWriteAtomic: 58,
  /** volume: one part of a read that does not fit into a message. */
  volumeReadPart: 59,
  /** volume: lists the initiators that use a volume at a portal. */
  volumeUsers: 60,
  /** volume: tells a volume's gateway to carry out one step of taking a snapshot. */
  volumeCut: 61,
  /** volume: a gateway asks a portal whether the host still waits for a forwarded change. */
  volumeConfirm: 62,
} as const;

export type MessageType = (typeof messageType)[keyof typeof messageType];

/** Wraps the question or the answer of an inquiry (`Inquiries` in host.ts) in a message. */
export function inquiryMessage(body: Buffer): Message {
  return { type: messageType.lineage, request: 0, reply: false, boot: 0, body: [body] };
}
