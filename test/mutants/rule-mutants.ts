import { acknowledging } from "./acknowledge-mutants.ts";
import { inFile, type Mutant } from "./mutant.ts";

/**
 * Each mutant breaks one rule of replication, membership or garbage collection, and is caught by
 * the scenario written for that rule.
 */

const recovering = inFile("test/sim/rules/recovery.test.ts", [
  {
    name: "a brick that lost all records of a shard counts in its recovery",
    file: "brick/map/map-service.ts",
    text: "const damaged = report.damaged || request.damaged.includes(brick);",
    instead: "const damaged = report.damaged;",
    scenario: "a brick known to have lost records does not count as a complete replica",
  },
  {
    name: "a promise is sent before it is durable",
    file: "brick/map/map-service.ts",
    text: "await new Promise<void>((resolve) => journalMetadata(replica, 0, resolve));",
    instead: "journalMetadata(replica, 0, () => {});",
    scenario: "a replica that joined a recovery refuses the old view, even after a power cut",
  },
  {
    name: "a replica that promised a newer view continues in the old one",
    file: "brick/map/map-service.ts",
    text: "leaveView(replica);\n    abandonQueuedRecords",
    instead: "abandonQueuedRecords",
    scenario: "a replica accepts no more writes once it has reported its log for a recovery",
  },
  {
    name: "a recovery accepts a log with a gap",
    file: "brick/map/replica/merge-plan.ts",
    text: "else if (gaps === undefined) return lacking(",
    instead: "else if (gaps === undefined) return steps.length >= 0 ? steps : lacking(",
    scenario: "a replica with only recent writes never leads; the shard is unavailable, not empty",
  },
  {
    name: "a recovery skips the later views of the chain",
    file: "brick/map/replica/merge-plan.ts",
    text: "  const sound = reports.filter(",
    instead: "  views = views.slice(0, 1);\n  const sound = reports.filter(",
    scenario: "a shard is not recovered if the only replica available belongs to an older view",
  },
  {
    name: "a recovery follows the oldest log",
    file: "brick/map/replica/merge-plan.ts",
    text: "a.accepted > b.accepted ||",
    instead: "a.accepted < b.accepted ||",
    scenario: "a returning replica gets the writes it missed from its temporary replacement",
  },
  {
    name: "a replica with a damaged log counts as complete",
    file: "brick/map/map-log.ts",
    text: "if (store.damaged || this.#isUnreadable || replica.broken)",
    instead: "if (this.#isUnreadable || replica.broken)",
    scenario: "a replica with a damaged log tail cannot recover its shard without the intact one",
  },
  {
    name: "a grain emptied while a member is away leaves no tombstone",
    file: "brick/map/replica/apply-entry.ts",
    text: "view === null || isReturnAwaited(view);",
    instead: "view === null;",
    scenario: "data unmapped while a replica was down stays unmapped when it returns",
  },
  {
    name: "a replica away for longer than tombstones are kept keeps its table",
    file: "brick/map/replica/primary.ts",
    text: "const fresh = hello.accepted < tombstonesSince(replica.view!, from);",
    instead: "const fresh = hello.accepted < 0;",
    scenario: "a replica that was down until its missed tombstones expired is rebuilt from scratch",
  },
  {
    name: "tombstones end before the pinned brick of a volume has returned",
    file: "brick/cluster/cluster-state.ts",
    text: "return chain.length + awaited.length > 0;",
    instead: "return chain.length > 0 && awaited.length === 0;",
    scenario: "a pinned brick that was down for long keeps its map and applies missed unmaps",
  },
  {
    name: "a replica that lost acknowledged records gets only what it missed",
    file: "brick/map/replica/backup-replica.ts",
    text: "accepted: metadata.damaged ? 0 : role.acceptedBefore,",
    instead: "accepted: role.acceptedBefore,",
    scenario: "a replica that lost an acknowledged unmap rebuilds from an empty table",
  },
  {
    name: "a member with an emptied table counts as complete",
    file: "brick/map/replica/backup-replica.ts",
    text: "  if (replica.view!.members.includes(replica.self)) metadata.damaged = true;\n",
    instead: "",
    scenario: "a replica that lost acknowledged records reports damage until it is rebuilt",
  },
  {
    name: "records cut from the log are valid again after a restart",
    file: "brick/map/replica/replay.ts",
    text: "if (entry.op <= metadata.commitOp || replica.cuts.some((cut) => entry.op > cut.keptTo)) return;",
    instead: "if (entry.op <= metadata.commitOp) return;",
    scenario: "a log truncation by a view change survives a crash if only a checkpoint records it",
  },
]);

const leasing = inFile("test/sim/rules/lease.test.ts", [
  {
    name: "a Raft leader renews leases without asking its quorum",
    file: "control/leader.ts",
    text: "const { ok } = await this.#deps.raft().readBarrier();\n      const dateMs",
    instead: "const ok = true;\n      const dateMs",
    scenario: "a deposed Raft leader renews no lease, not even its own",
  },
  {
    name: "a lease is counted from when it was granted",
    file: "control/control.ts",
    text: "takeGrant(this.#lease, answer, this.state().version);",
    instead:
      "takeGrant(this.#lease, { ...answer, sentMs: this.#options.platform.clock.nowMs() }, this.state().version);",
    scenario: "a lease starts when it was requested, not when it was granted",
  },
  {
    name: "a new Raft leader assumes that no brick holds a lease",
    file: "control/membership/membership.ts",
    text: "const leaseFromMs = Math.max(heard?.grantedMs ?? tracker.sinceMs, tracker.sinceMs);",
    instead: "const leaseFromMs = heard?.grantedMs ?? Number.NEGATIVE_INFINITY;",
    scenario: "a new Raft leader waits one lease before it declares a brick down",
  },
  {
    name: "the end of a lease ignores clock drift",
    file: "control/membership/membership.ts",
    text: "return timing.leaseMs * (1 + timing.clockDriftPercent / 100);",
    instead: "return timing.leaseMs;",
    scenario: "a brick with a slow clock is declared down only after its lease has expired",
  },
  {
    name: "a gateway answers reads after its lease has ended",
    file: "brick/volume/gateway/gates.ts",
    text: "[mirror, answerLease, snapshot]",
    instead: "[mirror, snapshot]",
    scenario: "a gateway that was frozen past its lease answers no read that was in flight",
  },
]);

const attaching = inFile("test/sim/rules/attachment.test.ts", [
  {
    name: "a restarted gateway continues under its old epoch",
    file: "brick/volume/attach/attachments.ts",
    text: "return held?.brick === self && held.boot === boot() && held.epoch === epoch;",
    instead: "return held?.brick === self && held.boot <= boot() && held.epoch === epoch;",
    scenario: "a gateway restarted within its lease takes a new epoch, fencing its old writes",
  },
  {
    name: "a shard accepts writes of an older attachment",
    file: "brick/map/replica/requests.ts",
    text: '  if (request.epoch < fencing) answerStatus(replica, answer, "fenced");\n  else if (window === undefined || window.epoch !== request.epoch)',
    instead: "  if (window === undefined || fencing < 0)",
    scenario: "a delayed write of the old gateway is not applied after a new gateway takes over",
  },
  {
    name: "a gateway accepts answers of an older view",
    file: "brick/volume/gateway/shard-link.ts",
    text: "answer === null || answer.view < this.#viewNewest ||",
    instead: "answer === null ||",
    scenario: "a gateway resends an operation whose reply came from an outdated view",
  },
]);

const viewing = inFile("test/sim/rules/views.test.ts", [
  {
    name: "a primary that has promised a newer view does not step down",
    file: "brick/map/replica/shard-status.ts",
    text: "return releasedByPromise(replica, present);",
    instead: "return null;",
    scenario: "a primary steps down once it has joined the recovery for a newer view",
  },
  {
    name: "a restarted brick that has not reported yet is not waited for",
    file: "control/planning/view-planner.ts",
    text: "return !input.heard.has(brick) ||",
    instead: "return",
    scenario: "rolling restarts copy nothing if each is shorter than the map rebuild delay",
  },
  {
    name: "an absent brick gets no stand-in",
    file: "control/planning/view-planner.ts",
    text: "if (staying.length + chosen.length >= wanted) break;",
    instead: "if (staying.length + chosen.length >= 1) break;",
    scenario: "while a brick is down, new writes still get all their copies immediately",
  },
  {
    name: "the Raft leader plans a recovery from the oldest view alone",
    file: "control/membership/recovery.ts",
    text: "const chain = [...shard.chain, shard];",
    instead: "const chain = [shard.chain[0] ?? shard];",
    scenario: "a stale backup replica never leads; the shard is unavailable, not empty",
  },
  {
    name: "a returning member is not told what was deleted",
    file: "brick/map/replica/transfer.ts",
    text: "if (entry.value.op <= transfer.sinceOp) continue;",
    instead:
      "if (entry.value.op <= transfer.sinceOp || entry.value.extents.length === 0) continue;",
    scenario: "a brick that returns after many GC epochs serves current data and no unmapped data",
  },
]);

const collecting = inFile("test/sim/rules/garbage.test.ts", [
  {
    name: "a repeated map operation names the present epoch",
    file: "brick/volume/gateway/shard-link.ts",
    text: "    const { piece, key, holders, inline, parts, gcEpoch } = operation;\n",
    instead:
      "    const { piece, key, holders, inline, parts } = operation;\n    const { gcEpoch } = this.#deps.state();\n",
    scenario: "a chunk is stored again if its map update is delayed by two GC epochs",
  },
  {
    name: "a PUT does not protect an existing chunk",
    file: "brick/store/chunk-store.ts",
    text: "protection.protect(chunk.key, owner, known);\n      this.#countDedup(chunk.lengthBytes);",
    instead: "",
    scenario: "GC does not delete a garbage chunk that a new write deduplicates against",
  },
  {
    name: "the chunks of uncommitted entries are not marked",
    file: "brick/upkeep/gc/mark-walk.ts",
    text: "for (const entry of replica.pending.values()) {",
    instead: "for (const entry of [...replica.pending.values()].slice(0, 0)) {",
    scenario: "GC keeps the chunks of map entries that are logged but not yet committed",
  },
  {
    name: "the chunks of an unfinished cross-shard write are not marked",
    file: "brick/cluster/branches.ts",
    text: "const branch = ownBranch(mapBranch);",
    instead: "const branch = ownBranch(mapBranch);\n    if (branch !== mapBranch) return null;",
    scenario: "chunks of an unfinished cross-shard write are kept for any number of GC epochs",
  },
  {
    name: "marking continues after another brick has led the shard",
    file: "brick/upkeep/walk/map-walk.ts",
    text: "if (walks.get(replica)?.sinceView !== sinceView) {",
    instead: "if (!walks.has(replica)) {",
    scenario: "GC marking of a shard starts over when another brick has led it meanwhile",
  },
  {
    name: "the marks of one view count for the next before its replicas have accepted it",
    file: "brick/upkeep/gc/mark-walk.ts",
    text: "walk?.isMarked && isLeadConfirmed(replica) ?",
    instead: "walk?.isMarked ?",
    scenario: "GC marking continues in a new view with the same primary, once that is confirmed",
  },
]);

const logging = inFile("test/sim/rules/log.test.ts", [
  {
    name: "a PUT after a restart relies on unflushed data",
    file: "brick/store/store-open.ts",
    text: "await file.sync();\n    const sizeBytes",
    instead: "const sizeBytes",
    scenario: "a restart after a kill flushes the old process's writes before it acknowledges any",
  },
  {
    name: "a boot number is used without being stored",
    file: "brick/store/store-open.ts",
    text: "boot: superblock.boot + 1, lineage };\n  await copies.write(superblock);\n",
    instead:
      "boot: superblock.boot + 1, lineage };\n  if (superblock.boot === 1) await copies.write(superblock);\n",
    scenario: "every start has a new boot number, after a kill or a power cut",
  },
  {
    name: "a brick goes on after a failed flush",
    file: "brick/log/log.ts",
    text: "this.#commit(taken, slots).catch((error: unknown) => this.#platform.crash(error));",
    instead: "this.#commit(taken, slots).catch(() => {});",
    scenario: "a failed flush stops the brick, and the waiting write is not answered",
  },
]);

const indexing = inFile("test/sim/rules/index-rot.test.ts", [
  {
    name: "an unreadable map record counts as absent",
    file: "brick/map/table/map-table.ts",
    text: "      const bytes = this.#store().get(recordKey(bucket.table, key)) ?? null;\n",
    instead:
      "      let bytes: Buffer | null = null;\n      try {\n        bytes = this.#store().get(recordKey(bucket.table, key)) ?? null;\n      } catch {}\n",
    scenario: "a map record that is unreadable at start-up is not treated as absent",
  },
]);

const copying = inFile("test/sim/rules/copies.test.ts", [
  {
    name: "only one of several leaving bricks is searched for",
    file: "brick/upkeep/repair/repair-plan.ts",
    text: ".filter((brick) => !stays(state, brick.number))",
    instead: ".filter((brick) => !stays(state, brick.number))\n    .slice(0, 1)",
    scenario: "chunks of a lost brick are rebuilt even while another brick is being drained",
  },
  {
    name: "copies on a brick that is down do not count",
    file: "brick/cluster/placement/placement.ts",
    text: 'brick.status !== "draining" && isExpected(brick)',
    instead: 'brick.status !== "draining" && brick.status !== "down" && isExpected(brick)',
    scenario: "a brick that is down for 20 seconds and returns causes no chunk copies",
  },
]);

const absent = inFile("test/sim/bricks/absence.test.ts", [
  {
    name: "a brick counts as lost before its rebuild is complete",
    file: "control/membership/absence.ts",
    text: "  if (moving || clusterNowMs",
    instead:
      '  if (clusterNowMs > downSinceMs + 20_000) return { type: "brickFailed", number };\n  if (moving || clusterNowMs',
    scenario: "no timer declares the last copy on an absent brick lost",
  },
]);

const compacting = inFile("test/sim/upkeep/compaction.test.ts", [
  {
    name: "a grain is rewritten over newer writes",
    file: "brick/upkeep/rewrite/rewrite-plan.ts",
    text: "byName.get(sourceName(source)) ?? []",
    instead: "extents",
    scenario: "a write to a grain that is being compacted is kept",
  },
  {
    name: "a grain is rewritten over uncommitted entries",
    file: "brick/map/replica/upkeep-changes.ts",
    text: "records.length === 0 || isGrainChanging(replica, branch, grain)",
    instead: "records.length === 0",
    scenario: "compaction never maps a chunk that was stored two GC epochs ago",
  },
  {
    name: "a rewritten chunk is mapped however old it is",
    file: "brick/map/replica/upkeep-changes.ts",
    text: '  if (isTooOld(gcEpoch, replica.effects.gcEpoch())) return "stale";\n',
    instead: "",
    scenario: "compaction never maps a chunk that was stored two GC epochs ago",
  },
  {
    name: "a rewritten chunk counts as protected when it is mapped, not when it was stored",
    file: "brick/upkeep/rewrite/grain-rewriter.ts",
    text: "this.#updateMap(task, stored, gcEpoch)",
    instead: "this.#updateMap(task, stored, this.#deps.state().gcEpoch)",
    scenario: "a compacted chunk that took two GC epochs to store is stored again",
  },
  {
    name: "compaction maps what was unmapped in a grain",
    file: "brick/upkeep/rewrite/rewrite-plan.ts",
    text: "last.firstSector + last.sectorCount === next.firstSector &&",
    instead: "",
    scenario: "unmapped sectors of a compacted grain stay unmapped",
  },
  {
    name: "a rewritten chunk is on one brick",
    file: "brick/upkeep/rewrite/new-chunks.ts",
    text: "const wanted = { copies, deviceClass, degradedWrites: false };",
    instead: "const wanted = { copies: 1, degradedWrites: false };",
    scenario: "a compacted chunk is mapped only once all its copies are stored",
  },
]);

const ciphertext = inFile("brick/upkeep/rewrite/rewrite-plan.slow.test.ts", [
  {
    name: "sectors that were encrypted alone become part of a unit",
    file: "brick/upkeep/rewrite/rewrite-plan.ts",
    text: "if (source.keyDomain === undefined) return [0,",
    instead: "if (source.keyDomain !== -1) return [0,",
    scenario: "rewrites preserve every version of a grain, encrypted or not, and free old chunks",
  },
]);

const levelling = [
  ...inFile("test/sim/bricks/rolling-upgrade.test.ts", [
    {
      name: "a brick is sent messages of a level that it does not know",
      file: "brick/rpc/calls.ts",
      text: "if (this.#isTooNew(kind)) release?.();",
      instead: "if (kind.type < 0) release?.();",
      scenario: "a rolling upgrade under load enables new features once all bricks have them",
    },
    {
      name: "the level rises though no states were compared",
      file: "control/api/bricks/upgrade-routes.ts",
      text: "if (!areComparable(stats))",
      instead: "if (stats.size === 0)",
      scenario: "the level rises only when all bricks have reported the state after one entry",
    },
    {
      name: "a brick continues in a cluster with a newer level",
      file: "control/control.ts",
      text: "if (level !== null) this.#options.refuse(",
      instead: 'if (level === "") this.#options.refuse(',
      scenario: "a brick with a build older than the cluster's level stops and says what to do",
    },
  ]),
  ...inFile("control/state/bricks/levels.test.ts", [
    {
      name: "the level rises while a brick does not know it",
      file: "control/state/bricks/levels.ts",
      text: "(reports.get(number)?.levels.newest ?? 0) < level",
      instead: "!reports.has(number)",
      scenario: "the feature level rises once every brick has reported support for the next",
    },
    {
      name: "the level rises while a brick is away",
      file: "control/state/bricks/levels.ts",
      text: "levels.newest ?? 0) < level",
      instead: "levels.newest ?? level) < level",
      scenario: "a brick that is down blocks a feature level upgrade until it is declared lost",
    },
  ]),
  ...inFile("brick/store/superblock.test.ts", [
    {
      name: "a store of a newer format is opened by its older copy",
      file: "brick/store/store-open.ts",
      text: "version === superblockVersion",
      instead: "version >= superblockVersion",
      scenario: "a store written by an older or a newer build is neither opened nor changed",
    },
  ]),
  ...inFile("brick/rpc/handshake.test.ts", [
    {
      name: "bricks without a common frame version connect",
      file: "brick/rpc/handshake.ts",
      text: 'if (!isProof && !this.#settle(record)) return "version";',
      instead: "if (!isProof) this.#settle(record);",
      scenario: "two bricks agree on the newest frame version that both know",
    },
    {
      name: "bricks encrypt only if both want it",
      file: "brick/rpc/handshake.ts",
      text: "return this.#identity.encrypt || record[11] === 1;",
      instead: "return this.#identity.encrypt && record[11] === 1;",
      scenario: "a connection is encrypted if either brick wants it",
    },
  ]),
  ...inFile("brick/rpc/encryption.slow.test.ts", [
    {
      name: "a brick takes any certificate for the cluster's key",
      file: "brick/rpc/tls-socket-io.ts",
      text: "if (this.isSessionReused()) proven();",
      instead: "if (this.encrypted) proven();",
      scenario: "an impostor with a TLS certificate but without the secret is refused",
    },
    {
      name: "bytes before TLS count as the first message",
      file: "brick/rpc/connection-io.ts",
      text: 'next.type === "encrypt" && !this.#reader.isEmpty',
      instead: 'next.type === "encrypt" && this.#closed',
      scenario: "a frame injected between the handshake and TLS is not accepted",
    },
  ]),
];

const filling = inFile("test/sim/rules/space.test.ts", [
  {
    name: "a write without space anywhere is sent, and its refusal logged",
    file: "brick/volume/gateway/shard-link.ts",
    text: "if (takesSpace(operation) && this.#isFull()) {",
    instead: "if (takesSpace(operation) && this.#ended) {",
    scenario: "a gateway sends no write to a shard whose replicas are out of space",
  },
  {
    name: "dropped records stay accepted",
    file: "brick/map/replica/replica.ts",
    text: "  metadata.accepted = Math.max(replica.acceptedDurable, ...acceptedInFlight);\n",
    instead: "",
    scenario: "a replica that was too full to record a view change cannot truncate a peer's log",
  },
]);

export const ruleMutants: readonly Mutant[] = [
  ...acknowledging,
  ...recovering,
  ...leasing,
  ...attaching,
  ...viewing,
  ...collecting,
  ...logging,
  ...indexing,
  ...copying,
  ...absent,
  ...filling,
  ...compacting,
  ...ciphertext,
  ...levelling,
];
