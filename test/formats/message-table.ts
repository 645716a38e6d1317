import {
  chunkGetMessage,
  chunkHasMessage,
  chunkPutMessage,
  chunkSharedMessage,
} from "../../brick/chunk/chunk-messages.ts";
import { chunkHealMessage } from "../../brick/chunk/heal-messages.ts";
import { chunkMarkMessage, chunkReleaseMessage } from "../../brick/chunk/mark-messages.ts";
import { chunkPassedPutsMessage } from "../../brick/chunk/passed-puts-messages.ts";
import { chunkPutsMessage } from "../../brick/chunk/puts-messages.ts";
import { chunkSlicesMessage } from "../../brick/chunk/slice-messages.ts";
import { keyGetMessage, keyGoneMessage, keyPutMessage } from "../../brick/crypt/key-messages.ts";
import { mapForgetMessage } from "../../brick/map/messages/forget-messages.ts";
import { mapGroupMessage } from "../../brick/map/messages/group-messages.ts";
import {
  mapCancelMessage,
  mapFenceMessage,
  mapLookupMessage,
  mapWriteMessage,
} from "../../brick/map/messages/map-messages.ts";
import { mapChangesMessage, mapPastMessage } from "../../brick/map/messages/past-messages.ts";
import { mapRoundMessage } from "../../brick/map/messages/round-messages.ts";
import { mapFetchMessage } from "../../brick/map/replica/recovery.ts";
import { mapReplicaMessage } from "../../brick/map/replica/replica-messages.ts";
import type { MessageRow } from "../../brick/rpc/message.ts";
import { heartbeatMessage, relayedMessage } from "../../brick/rpc/relay-messages.ts";
import { chunkCopyMessage } from "../../brick/upkeep/repair/copy-messages.ts";
import { chunkMakeMessage } from "../../brick/upkeep/rewrite/recipe-messages.ts";
import {
  unitSettleMessage,
  volumeCutMessage,
  volumeMoveMessage,
} from "../../brick/volume/attach/attach-messages.ts";
import {
  volumeAllocationMessage,
  volumeCancelMessage,
  volumeCompareAndWriteMessage,
  volumeConfirmMessage,
  volumeCopyMessage,
  volumeOrWriteMessage,
  volumeReadMessage,
  volumeReadPartMessage,
  volumeUnmapMessage,
  volumeWriteAtomicMessage,
  volumeWriteMessage,
} from "../../brick/volume/forward/forward-messages.ts";
import { auditOfferMessage, auditPutMessage } from "../../control/audit/audit-copies.ts";
import { backupReadMessage } from "../../control/backup/backup-reads.ts";
import { backupWorkMessage } from "../../control/backup/work-messages.ts";
import { trafficHistoryMessage } from "../../control/history/history-messages.ts";
import { diskFailureMessage } from "../../control/membership/disk-failure.ts";
import { expelledMessage } from "../../control/membership/expulsion.ts";
import { keepaliveMessage } from "../../control/membership/keepalive.ts";
import {
  shardMergeMessage,
  shardReportMessage,
} from "../../control/membership/recovery-messages.ts";
import { lineageMessage } from "../../control/membership/sighting.ts";
import { proposeMessage } from "../../control/membership/submitter.ts";
import { brickActivityMessage } from "../../control/node/activity.ts";
import { brickSpaceMessage } from "../../control/node/brick-space.ts";
import { brickStatsMessage } from "../../control/node/brick-stats.ts";
import { forceQuorumMessage } from "../../control/node/force-quorum.ts";
import { brickRestartMessage } from "../../control/node/installed-build.ts";
import { secretHandoverMessage } from "../../control/node/secret-rotation.ts";
import { volumeUsersMessage } from "../../control/node/volume-users.ts";
import { raftMessage } from "../../control/raft/raft-messages.ts";
import {
  siteGreetingMessage,
  siteOfferMessage,
  siteRefusalMessage,
} from "../../control/site/site-messages.ts";

/** The rows of all messages between bricks. messages.test.ts checks that none is missing. */
export const brickMessages = {
  raft: raftMessage,
  keepalive: keepaliveMessage,
  propose: proposeMessage,
  shardReport: shardReportMessage,
  shardMerge: shardMergeMessage,
  brickStats: brickStatsMessage,
  brickSpace: brickSpaceMessage,
  brickActivity: brickActivityMessage,
  trafficHistory: trafficHistoryMessage,
  backupWork: backupWorkMessage,
  backupRead: backupReadMessage,
  heartbeat: heartbeatMessage,
  relayed: relayedMessage,
  forceQuorum: forceQuorumMessage,
  expelled: expelledMessage,
  diskFailure: diskFailureMessage,
  lineage: lineageMessage,
  mapWrite: mapWriteMessage,
  mapLookup: mapLookupMessage,
  mapFence: mapFenceMessage,
  mapCancel: mapCancelMessage,
  mapReplica: mapReplicaMessage,
  mapFetch: mapFetchMessage,
  mapGroup: mapGroupMessage,
  mapForget: mapForgetMessage,
  mapRound: mapRoundMessage,
  mapPast: mapPastMessage,
  mapChanges: mapChangesMessage,
  auditOffer: auditOfferMessage,
  auditPut: auditPutMessage,
  chunkPut: chunkPutMessage,
  chunkGet: chunkGetMessage,
  chunkHas: chunkHasMessage,
  chunkPassedPuts: chunkPassedPutsMessage,
  chunkCopy: chunkCopyMessage,
  chunkMake: chunkMakeMessage,
  chunkMark: chunkMarkMessage,
  chunkRelease: chunkReleaseMessage,
  chunkSlices: chunkSlicesMessage,
  chunkHeal: chunkHealMessage,
  chunkPuts: chunkPutsMessage,
  keyPut: keyPutMessage,
  keyGet: keyGetMessage,
  keyGone: keyGoneMessage,
  secretHandover: secretHandoverMessage,
  chunkShared: chunkSharedMessage,
  volumeRead: volumeReadMessage,
  volumeWrite: volumeWriteMessage,
  volumeUnmap: volumeUnmapMessage,
  volumeAllocation: volumeAllocationMessage,
  volumeCancel: volumeCancelMessage,
  volumeCompareAndWrite: volumeCompareAndWriteMessage,
  volumeOrWrite: volumeOrWriteMessage,
  volumeCopy: volumeCopyMessage,
  volumeMove: volumeMoveMessage,
  unitSettle: unitSettleMessage,
  volumeWriteAtomic: volumeWriteAtomicMessage,
  volumeReadPart: volumeReadPartMessage,
  volumeUsers: volumeUsersMessage,
  volumeCut: volumeCutMessage,
  volumeConfirm: volumeConfirmMessage,
  brickRestart: brickRestartMessage,
} satisfies Record<string, MessageRow>;

/** The rows of the messages between sites. */
export const siteMessages = {
  siteOffer: siteOfferMessage,
  siteGreeting: siteGreetingMessage,
  siteRefusal: siteRefusalMessage,
};

/** The number of each message between bricks, for tests that drop or count messages. */
export const messageType = Object.fromEntries(
  Object.entries(brickMessages).map(([name, { type }]) => [name, type]),
) as Record<keyof typeof brickMessages, number>;
