import { inFile } from "./mutant.ts";

/** Each mutant breaks one rule of what an answer of a shard promises. */
export const acknowledging = inFile("test/sim/rules/acknowledge.test.ts", [
  {
    name: "a write is acknowledged before the candidates have it",
    file: "brick/map/replica/primary.ts",
    text: "  for (const peer of role.peers.values()) op = ",
    instead:
      "  for (const peer of role.peers.values())\n    if (replica.view!.members.includes(peer.brick)) op = ",
    scenario: "a write is acknowledged only once replicas that are still joining have it too",
  },
  {
    name: "a primary does not wait for its own flush",
    file: "brick/map/replica/primary.ts",
    text: "  journalEntry(replica, entry, metadata.commitOp, () => {\n",
    instead:
      "  role.durableOp = entry.op;\n  advanceCommit(replica, role);\n  journalEntry(replica, entry, metadata.commitOp, () => {\n",
    scenario: "a primary without backup replicas acknowledges a write once its log is flushed",
  },
  {
    name: "the lease is not checked again before an answer",
    file: "brick/map/replica/requests.ts",
    text: "if (replica.role !== role || leadingRole(replica) === null) return;",
    instead: "if (replica.role !== role) return;",
    scenario: "a primary whose lease expires while it waits for replicas does not acknowledge",
  },
  {
    name: "replicas accept messages of an older view",
    file: "brick/map/message-dispatch.ts",
    text: "if (head.view < view.view) return;",
    instead: "",
    scenario: "acknowledgements from an older view are ignored",
  },
  {
    name: "a repeated write is acknowledged while the first one is in flight",
    file: "brick/map/replica/requests.ts",
    text: "    awaitCommit(role, entry, answerWhenCommitted(replica, role, answer));\n",
    instead: '    answerStatus(replica, answer, "ok");\n',
    scenario: "a write pending at a view change is acknowledged once the new view has logged it",
  },
  {
    name: "an uncommitted inline chunk is reported on the bricks of the old view",
    file: "brick/map/replica/requests.ts",
    text: "entry.inlineBytes > 0 ? inlineHolders(replica.view!) : entry.holders;",
    instead: "entry.holders;",
    scenario: "a small write that commits after the view shrinks reports only the remaining bricks",
  },
  {
    name: "a committed inline chunk is reported on the bricks of the present view",
    file: "brick/map/replica/requests.ts",
    text: '      if (landed) answerStatus(replica, answer, "ok", holdersInForce(replica, request));\n',
    instead:
      '      if (landed) answerStatus(replica, answer, "ok", inlineHolders(replica.view!));\n',
    scenario: "a small write retried after a view change reports the bricks that first stored it",
  },
  {
    name: "a log keeps entries that differ from the new primary's log",
    file: "brick/map/replica/replica-metadata.ts",
    text: "if (start.view > common.view) op =",
    instead: "if (start.view < 0) op =",
    scenario: "a write that only a crashed primary had is reverted when that brick returns",
  },
  {
    name: "a sequence below the low-water mark counts as new",
    file: "brick/map/replica/requests.ts",
    text: '  else if (request.sequence < window.lowWater) answerStatus(replica, answer, "refused");\n',
    instead: "",
    scenario: "an operation older than the gateway's completed ones is refused and has no effect",
  },
  {
    name: "the sequence of an UNMAP is not recorded",
    file: "brick/map/replica/apply-entry.ts",
    text: '    case "write":\n    case "reference":\n    case "unmap":\n    case "group":\n',
    instead:
      '    case "unmap":\n      return;\n    case "write":\n    case "reference":\n    case "group":\n',
    scenario: "an UNMAP sent again after a view change is applied once",
  },
  {
    name: "a candidate is not told which operations were applied before",
    file: "brick/map/replica/backup-replica.ts",
    text: "  metadata.windows = payload.windows;\n",
    instead: "",
    scenario: "a newly joined replica that becomes primary does not reapply a retried operation",
  },
  {
    name: "the applied operations are not in the checkpoint",
    file: "brick/map/replica/replica-metadata.ts",
    text: "encodeMetadata(shard, metadata, 0, metadata.windows, checkpoint)",
    instead: "encodeMetadata(shard, metadata, 0, null, checkpoint)",
    scenario: "retried operations are not reapplied after all bricks lost power",
  },
  {
    name: "a candidate does not log which operations were applied before",
    file: "brick/map/replica/backup-replica.ts",
    text: "  replica.newWindows = payload.windows;\n",
    instead: "",
    scenario: "retries are not reapplied after a shard recovers from a restarted joining replica",
  },
  {
    name: "a fence is answered before it is logged",
    file: "brick/map/replica/requests.ts",
    text: 'else propose(replica, role, { kind: "fence", branch, epoch, generation }, answerFenced);',
    instead:
      'else {\n    propose(replica, role, { kind: "fence", branch, epoch, generation }, () => {});\n    answerStatus(replica, answer, "ok");\n  }',
    scenario: "fencing off an old gateway succeeds only once every replica has logged the fence",
  },
  {
    name: "a cancel is answered before it is logged",
    file: "brick/map/replica/requests.ts",
    text: 'propose(replica, role, { ...request, kind: "cancel" }, answerCancelled);',
    instead:
      'propose(replica, role, { ...request, kind: "cancel" }, () => {});\n  answerStatus(replica, answer, "cancelled");',
    scenario: "cancelling a write succeeds only once every replica has logged the cancellation",
  },
  {
    name: "a shard accepts any sequence",
    file: "brick/map/replica/requests.ts",
    text: "window.lowWater + windowSpanMax",
    instead: "Number.POSITIVE_INFINITY",
    scenario: "an operation too far ahead of the gateway's oldest pending one is refused",
  },
  {
    name: "a new primary answers look-ups before it has committed the entries it took over",
    file: "brick/map/replica/look-up.ts",
    text: "return Math.max(replica.metadata.commitOp, role.effectiveOp) >= role.startOp;",
    instead: "return true;",
    scenario: "a new primary serves no read before it has all acknowledged writes",
  },
]);
