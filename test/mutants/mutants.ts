import { accessMutants } from "./access-mutants.ts";
import { attackMutants } from "./attack-mutants.ts";
import { backupMutants } from "./backup-mutants.ts";
import { backupStateMutants } from "./backup-state-mutants.ts";
import { changeMutants } from "./change-mutants.ts";
import { cipherMutants } from "./cipher-mutants.ts";
import { codeRuleMutants } from "./code-rule-mutants.ts";
import { codeUpkeepMutants } from "./code-upkeep-mutants.ts";
import { codedReadMutants } from "./coded-read-mutants.ts";
import { commandMutants } from "./command-mutants.ts";
import { compactionMutants } from "./compaction-mutants.ts";
import { csiMutants } from "./csi-mutants.ts";
import { cutMutants } from "./cut-mutants.ts";
import { dataPathMutants } from "./data-path-mutants.ts";
import { deletionMutants } from "./deletion-mutants.ts";
import { flattenMutants } from "./flatten-mutants.ts";
import { forkMutants } from "./fork-mutants.ts";
import { formatMutants } from "./format-mutants.ts";
import { grantMutants } from "./grant-mutants.ts";
import { handoverMutants } from "./handover-mutants.ts";
import { historyMutants } from "./history-mutants.ts";
import { hostileStoreMutants } from "./hostile-store-mutants.ts";
import { keptSnapshotMutants } from "./kept-snapshot-mutants.ts";
import { limitMutants } from "./limit-mutants.ts";
import { listedCopyMutants } from "./listed-copy-mutants.ts";
import { longWorkMutants } from "./long-work-mutants.ts";
import { machineMutants } from "./machine-mutants.ts";
import { mirrorLinkMutants } from "./mirror-link-mutants.ts";
import { mirrorMutants } from "./mirror-mutants.ts";
import { mirrorUpkeepMutants } from "./mirror-upkeep-mutants.ts";
import { moduleMutants } from "./module-mutants.ts";
import type { Mutant } from "./mutant.ts";
import { nodePluginMutants } from "./node-plugin-mutants.ts";
import { notifyMutants } from "./notify-mutants.ts";
import { oldDataMutants } from "./old-data-mutants.ts";
import { operatorMutants } from "./operator-mutants.ts";
import { overlayMutants } from "./overlay-mutants.ts";
import { passedCopyMutants } from "./passed-copy-mutants.ts";
import { pastRecordMutants } from "./past-record-mutants.ts";
import { pinMutants } from "./pin-mutants.ts";
import { portMutants } from "./port-mutants.ts";
import { projectMutants } from "./project-mutants.ts";
import { protectionMutants } from "./protection-mutants.ts";
import { proxmoxMutants } from "./proxmox-mutants.ts";
import { raftMutants } from "./raft-mutants.ts";
import { regressionMutants } from "./regression-mutants.ts";
import { releaseMutants } from "./release-mutants.ts";
import { repositoryUseMutants } from "./repository-use-mutants.ts";
import { restoreMutants } from "./restore-mutants.ts";
import { routeMutants } from "./route-mutants.ts";
import { ruleMutants } from "./rule-mutants.ts";
import { scaleMutants } from "./scale-mutants.ts";
import { secretMutants } from "./secret-mutants.ts";
import { selectorMutants } from "./selector-mutants.ts";
import { shardPlaceMutants } from "./shard-place-mutants.ts";
import { siteMutants } from "./site-mutants.ts";
import { slotMutants } from "./slot-mutants.ts";
import { snapshotMutants } from "./snapshot-mutants.ts";
import { spaceMutants } from "./space-mutants.ts";
import { statusMutants } from "./status-mutants.ts";
import { storeMutants } from "./store-mutants.ts";
import { tenantMutants } from "./tenant-mutants.ts";
import { transferMutants } from "./transfer-mutants.ts";
import { upgradeMutants } from "./upgrade-mutants.ts";
import { verbMutants } from "./verb-mutants.ts";
import { walkMutants } from "./walk-mutants.ts";

const crashTests = ["brick/store/store-crash.slow.test.ts"];
const storeTests = ["brick/store/store.test.ts", "brick/store/store-model.test.ts"];
const mapTests = ["brick/map/map-fuzz.slow.test.ts", "brick/map/map-cluster.slow.test.ts"];
const raftTests = ["control/raft/raft-fuzz.slow.test.ts", "control/raft/raft-thesis.test.ts"];
const gatewayTests = [
  "brick/volume/gateway/gateway.slow.test.ts",
  "brick/volume/gateway/gateway-faults.slow.test.ts",
  "brick/volume/portal/volumes.test.ts",
];
const gcRace = ["test/sim/upkeep/gc-race-main.ts", "--operations", "300000"];

/**
 * Deliberate bugs, each of which breaks a rule that protects data or access. The tests must catch
 * every one: a rule that can be broken unnoticed is not tested. `npm run dev -- mutants` applies
 * them one at a time, in a copy of the source.
 */
export const mutants: readonly Mutant[] = [
  ...ruleMutants,
  ...regressionMutants,
  ...routeMutants,
  ...oldDataMutants,
  ...machineMutants,
  ...changeMutants,
  ...pastRecordMutants,
  ...flattenMutants,
  ...csiMutants,
  ...commandMutants,
  ...codedReadMutants,
  ...shardPlaceMutants,
  ...codeRuleMutants,
  ...codeUpkeepMutants,
  ...limitMutants,
  ...historyMutants,
  ...passedCopyMutants,
  ...pinMutants,
  ...portMutants,
  ...repositoryUseMutants,
  ...moduleMutants,
  ...mirrorLinkMutants,
  ...raftMutants,
  ...verbMutants,
  ...deletionMutants,
  ...keptSnapshotMutants,
  ...snapshotMutants,
  ...restoreMutants,
  ...protectionMutants,
  ...cutMutants,
  ...formatMutants,
  ...backupMutants,
  ...hostileStoreMutants,
  ...storeMutants,
  ...releaseMutants,
  ...slotMutants,
  ...listedCopyMutants,
  ...dataPathMutants,
  ...compactionMutants,
  ...handoverMutants,
  ...spaceMutants,
  ...statusMutants,
  ...operatorMutants,
  ...transferMutants,
  ...accessMutants,
  ...attackMutants,
  ...nodePluginMutants,
  ...proxmoxMutants,
  ...upgradeMutants,
  ...grantMutants,
  ...projectMutants,
  ...tenantMutants,
  ...notifyMutants,
  ...scaleMutants,
  ...overlayMutants,
  ...forkMutants,
  ...longWorkMutants,
  ...walkMutants,
  ...cipherMutants,
  ...secretMutants,
  ...siteMutants,
  ...mirrorMutants,
  ...mirrorUpkeepMutants,
  ...backupStateMutants,
  ...selectorMutants,
  {
    name: "the log answers before it has flushed",
    file: "brick/log/log.ts",
    text: "      await file.sync();\n",
    instead: "",
    caughtBy: crashTests,
  },
  {
    name: "the reuse of a segment is not synced",
    file: "brick/store/space/index-space.ts",
    text: "      this.#kv.write(batch, { sync: true });\n",
    instead: "      this.#kv.write(batch, { sync: false });\n",
    caughtBy: crashTests,
  },
  {
    name: "unflushed data of a killed process counts as durable",
    file: "brick/store/store-open.ts",
    text: "await file.sync();\n    const sizeBytes",
    instead: "const sizeBytes",
    caughtBy: crashTests,
  },
  {
    name: "a recycled segment keeps its epoch",
    file: "brick/log/segment.ts",
    text: "  segment.epoch += 1;\n",
    instead: "",
    caughtBy: [...storeTests, ...crashTests],
  },
  {
    name: "a repeated put is answered before the chunk is flushed",
    file: "brick/store/chunk-store.ts",
    text: "this.#pending.join(name, (isThere) => {",
    instead: "this.#answer(done, deduplicated);\nvoid ((isThere) => {",
    caughtBy: [...storeTests, ...crashTests],
  },
  {
    name: "a brick reads its chunks without checking them",
    file: "brick/store/reads/chunk-reads.ts",
    text: "bytes.length === lengthBytes && isIntact(key, bytes)) {\n        return { ok",
    instead: "bytes.length === lengthBytes) {\n        return { ok",
    caughtBy: storeTests,
  },
  {
    name: "a brick stores data without checking its key",
    file: "brick/store/chunk-service.ts",
    text: "if (!isOwn && !isIntact(put.key, put.data, store.chunks.slices)) {",
    instead: "if (put.key.length === 0) {",
    caughtBy: ["brick/store/chunk-service.test.ts"],
  },
  {
    name: "a gateway does not verify a chunk from a holder",
    file: "brick/volume/chunks/chunk-reader.ts",
    text: "isIntact(search.key, result.bytes)",
    instead: "result.bytes.length > 0",
    caughtBy: gatewayTests,
  },
  {
    name: "a gateway does not verify slices from a holder",
    file: "brick/volume/chunks/slice-reader.ts",
    text: "return provenSpan(outboard, wish, wish.chunkBytes, result.bytes);",
    instead: "return provenSpan(outboard, wish, wish.chunkBytes, result.bytes) ?? result.bytes;",
    caughtBy: gatewayTests,
    scenario: "partial chunk reads are verified against the chunk's cached hash tree",
  },
  {
    name: "a gateway does not verify slices from its own disk",
    file: "brick/volume/chunks/slice-reader.ts",
    text: "return proven;",
    instead: "return proven ?? read.bytes;",
    caughtBy: gatewayTests,
  },
  {
    name: "a gateway does not verify an outboard from a holder",
    file: "brick/volume/chunks/slice-reader.ts",
    text: " || !belongsTo(result.outboard, wish.key)",
    instead: "",
    caughtBy: ["brick/volume/gateway/small-reads.test.ts"],
    scenario: "a damaged block is not served, even with checks that agree with it",
  },
  {
    name: "a write is answered before the backups have it",
    file: "brick/map/replica/primary.ts",
    text: "op = Math.min(op, peer.acked ? peer.ackedOp : 0);",
    instead: "op = Math.min(op, peer.acked ? Math.max(op, peer.ackedOp) : 0);",
    caughtBy: mapTests,
  },
  {
    name: "entries taken over by a view name the bricks of the old view",
    file: "brick/map/replica/primary.ts",
    text: "mayHint ? newHints(replica) : []",
    instead: "[]",
    caughtBy: ["brick/map/map-cluster.slow.test.ts"],
  },
  {
    name: "a shard accepts writes of an ended attachment",
    file: "brick/map/replica/requests.ts",
    text: 'if (request.epoch < fencing) answerStatus(replica, answer, "fenced");\n  else if (window === undefined || window.epoch !== request.epoch)',
    instead: "if (window === undefined)",
    caughtBy: [...mapTests, ...gatewayTests],
  },
  {
    name: "a repeated write is applied twice",
    file: "brick/map/replica/requests.ts",
    text: "    if (landed !== undefined) {\n",
    instead: "    if (landed !== undefined && request.sequence < 0) {\n",
    caughtBy: mapTests,
  },
  {
    name: "a primary answers without its lease",
    file: "brick/map/map-service.ts",
    text: "leaseValid: () => !this.#closed && clock.nowMs() < this.#leaseUntilMs,",
    instead: "leaseValid: () => !this.#closed && clock.nowMs() >= 0,",
    caughtBy: ["brick/map/map-cluster.slow.test.ts"],
  },
  {
    name: "a replica forgets a removal that it learned of late",
    file: "brick/map/replica/apply-entry.ts",
    text: 'kind === "overlay" ? "zeros" : "gap"',
    instead: '"gap"',
    caughtBy: ["brick/map/map-cluster.slow.test.ts"],
    scenario: "a returning replica gets the unmaps it missed from the replica that replaced it",
  },
  {
    name: "a replica forgets that a chunk moved whose records it lacks",
    file: "brick/map/replica/apply-entry.ts",
    text: 'kind === "overlay" ? rehintOverlay(old, op, chunk) : old && rehint(old, op, chunk);',
    instead: 'old && (kind === "overlay" ? rehintOverlay : rehint)(old, op, chunk);',
    caughtBy: ["brick/map/map-cluster.slow.test.ts"],
  },
  {
    name: "a replica without older records counts as complete",
    file: "brick/map/replica/replica.ts",
    text: "  return replica.metadata.overlayFrom === 0;\n",
    instead: "  return replica.metadata.overlayFrom >= 0;\n",
    caughtBy: mapTests,
  },
  {
    name: "chunks are swept an epoch early",
    file: "brick/cluster/epochs.ts",
    text: "  return marked - 1;\n",
    instead: "  return marked + 1;\n",
    caughtBy: gcRace,
  },
  {
    name: "a reference to a possibly deleted chunk is accepted",
    file: "brick/cluster/epochs.ts",
    text: "return protectedIn < present - 1;",
    instead: "return protectedIn < present - 1000;",
    caughtBy: [
      ...gatewayTests,
      "control/planning/gc.test.ts",
      "brick/map/map-cluster.slow.test.ts",
    ],
  },
  {
    name: "a write does not wait for an earlier write of its range",
    file: "brick/volume/gateway/range-lock.ts",
    text: "for (const held of this.#writes) if (overlaps(held, start, end)) blockers += 1;",
    instead:
      "for (const held of this.#writes) if (overlaps(held, start, end) && start < 0) blockers += 1;",
    caughtBy: ["brick/volume/gateway/range-lock.test.ts", ...gatewayTests],
  },
  {
    name: "a gateway answers reads without its lease",
    file: "brick/volume/gateway/gates.ts",
    text: "[mirror, answerLease, snapshot]",
    instead: "[mirror, snapshot]",
    caughtBy: gatewayTests,
  },
  {
    name: "a read does not wait for an earlier write of its range",
    file: "brick/volume/gateway/gateway-reads.ts",
    text: "if (!isWhole && ranges.heldCount === 0) return true;",
    instead: "if (!isWhole) return true;",
    caughtBy: gatewayTests,
  },
  {
    name: "a read ignores an unfinished cross-shard write",
    file: "brick/volume/gateway/gates.ts",
    text: "ranges }) => !crossShardWrites.isClear(ranges)",
    instead: 'ranges, access }) => access !== "read" && !crossShardWrites.isClear(ranges)',
    caughtBy: ["brick/volume/gateway/cross-shard-writes.slow.test.ts"],
  },
  {
    name: "a command begins without the lease",
    file: "brick/volume/gateway/gates.ts",
    text: "handoffs, lease, crossing,",
    instead: "handoffs, crossing,",
    caughtBy: gatewayTests,
  },
  {
    name: "an atomic write is cut at grain boundaries",
    file: "brick/volume/gateway/split.ts",
    text: "return pieces.length <= 1 ? pieces : [groupOf(inGrains.map(withoutZeros))];",
    instead: "return pieces.length < 0 ? [groupOf(inGrains.map(withoutZeros))] : pieces;",
    caughtBy: ["brick/volume/gateway/atomic.test.ts", "test/sim/volumes/atomic.test.ts"],
  },
  {
    name: "an entry for several grains changes only one",
    file: "brick/map/messages/entry.ts",
    text: "      return entry.parts;\n",
    instead: "      return entry.parts.slice(0, 1);\n",
    caughtBy: mapTests,
  },
  {
    name: "a Raft server votes twice in a term",
    file: "control/raft/election.ts",
    text: "const free = raft.votedFor === 0 || raft.votedFor === from;",
    instead: "const free = raft.votedFor === 0 || from > 0;",
    caughtBy: raftTests,
  },
  {
    name: "a Raft server votes for a candidate with a shorter log",
    file: "control/raft/election.ts",
    text: "lastTerm > log.lastTerm || (lastTerm === log.lastTerm && lastIndex >= log.lastIndex)",
    instead: "lastTerm >= 0 || lastIndex >= log.lastIndex",
    caughtBy: raftTests,
  },
  {
    name: "a vote is sent before it is durable",
    file: "control/raft/election.ts",
    text: "    persistHardState(raft.outbox);\n",
    instead: "",
    caughtBy: raftTests,
  },
  {
    name: "persistent reservations keep nobody out",
    file: "brick/volume/gateway/unit-check.ts",
    text: 'return mayAccess(unit, nexus, access) ? null : { code: "reservation_conflict" };',
    instead: "return null;",
    caughtBy: ["brick/volume/gateway/unit-check.test.ts"],
  },
  {
    name: "CHAP takes any response of the right name",
    file: "iscsi/login/login-security.ts",
    text: "const right = rightName && rightResponse && isAccepted && known !== null;",
    instead: "const right = rightName && isAccepted && known !== null;",
    caughtBy: ["iscsi/login/login-chap.test.ts"],
  },
  {
    name: "a reflected CHAP challenge is accepted",
    file: "iscsi/login/login-security.ts",
    text: "return context.challenges.isPending(challenge)",
    instead: "return context.challenges.isPending(challenge) && identifier < 0",
    caughtBy: ["iscsi/login/login-chap.test.ts"],
  },
  {
    name: "damaged data is written as if it were correct",
    file: "iscsi/wire/pdu-stream.ts",
    text: "        if (sum !== readDigest(trailer, padding)) {\n",
    instead: "        if (sum !== readDigest(trailer, padding) && padding < 0) {\n",
    caughtBy: ["iscsi/session/session-errors.test.ts", "iscsi/wire/codec.test.ts"],
  },
];
