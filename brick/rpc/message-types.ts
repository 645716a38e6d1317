import type { Message } from "../host/host.ts";

/** All messages between bricks. Numbers are never reused. */
export const messageType = {
  /** control/raft: one Raft message. */
  raft: 1,
  /** control/membership: keepalive; the answer renews the lease. */
  keepalive: 2,
  /** control: a request forwarded to the Raft leader. */
  propose: 3,
  /** control/recovery: promise a view, and report what the replica holds. */
  shardReport: 4,
  /** control/recovery: merge the reported logs on one brick. */
  shardMerge: 5,
  /** control: a brick's figures for `endisk status`. */
  brickStats: 6,
  /** control: what hosts do at a brick now, and did in the last minutes, for the dashboard. */
  brickActivity: 7,
  trafficHistory: 8,
  /** backup: work on a repository, for the brick that serves it. */
  backupWork: 9,
  /** backup: read grains of a backup that a volume is being restored from. */
  backupRead: 10,
  /** rpc: which links work; another message, on its way around a link that does not. */
  heartbeat: 11,
  relayed: 12,
  /** control: force a quorum, for the survivor with the newest log; these bricks are expelled. */
  forceQuorum: 13,
  expelled: 14,
  /** control/membership: how far the sender's store is, and what it last saw of the receiver's. */
  lineage: 15,

  /** map: gateway to primary. */
  mapWrite: 16,
  mapLookup: 17,
  mapFence: 18,
  mapCancel: 19,
  /** map: between the replicas of a shard. */
  mapReplica: 20,
  mapRehint: 21,
  /** map: the brick that merges the logs of a recovery fetches entries. */
  mapFetch: 22,
  /** map: gateway to primary, changes of several grains at once. */
  mapGroup: 23,
  /** map: primary to gateway, a grain has moved to another chunk. */
  mapForget: 24,
  /** map: reader of a snapshot to primary: what grains held then, and what changed before that. */
  mapPast: 25,
  mapChanges: 26,

  /** chunk: store, fetch, ask whether chunks are present. */
  chunkPut: 32,
  chunkGet: 33,
  chunkHas: 34,
  /** chunk: fetch a chunk from another brick and keep it. */
  chunkCopy: 35,
  /** gc: keep these chunks for an epoch, and say which of them are present. */
  chunkMark: 36,
  /** chunk: fetch parts of chunks. */
  chunkSlices: 37,
  /** chunk: the map names this brick as a holder of chunks that it lacks; it should fetch them. */
  chunkHeal: 38,
  /** chunk: store several at once. */
  chunkPuts: 39,
  /** chunk: ask whether several grains name these chunks. */
  chunkShared: 47,

  /** crypt: store a new data key; fetch a missing one; ask whether a retired one is gone. */
  keyPut: 40,
  keyGet: 41,
  keyGone: 42,

  /** volume: a portal to the gateway that holds the attachment. */
  volumeRead: 48,
  volumeWrite: 49,
  volumeUnmap: 50,
  volumeAllocation: 51,
  volumeCancel: 52,
  volumeCompareAndWrite: 53,
  volumeOrWrite: 54,
  volumeCopy: 55,
  /** volume: asks the holder of the attachment to pass it to another brick. */
  volumeMove: 56,
  /** volume: asks whether a brick has applied a unit's record and finished what it ended. */
  unitSettle: 57,
  /** volume: more commands from a portal to the gateway. */
  volumeWriteAtomic: 58,
  /** volume: one part of a read that does not fit into a message. */
  volumeReadPart: 59,
  /** volume: which initiators use it at a portal. */
  volumeUsers: 60,
  /** volume: a step of a snapshot, for the gateway. */
  volumeCut: 61,
  /** volume: a gateway asks a portal whether the host still waits for a forwarded change. */
  volumeConfirm: 62,
} as const;

export type MessageType = (typeof messageType)[keyof typeof messageType];

/** Wraps the question or the answer of an inquiry (`Inquiries` in host.ts) in a message. */
export function inquiryMessage(body: Buffer): Message {
  return { type: messageType.lineage, request: 0, reply: false, boot: 0, body: [body] };
}
