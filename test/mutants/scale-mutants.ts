import { inFile, type Mutant } from "./mutant.ts";

/** Each mutant keeps the data safe, but does work that only a small or young cluster can afford. */
export const scaleMutants: readonly Mutant[] = [
  ...inFile("brick/map/catch-up.test.ts", [
    {
      name: "scale: every reboot scans the whole shard",
      file: "brick/map/map-service.ts",
      text: "noteView(isReturnAwaited(record),",
      instead: "noteView(false,",
      scenario: "after the reboot of a backup replica, only the changed records are read",
    },
    {
      name: "scale: each repeated handshake reads the changed records again",
      file: "brick/map/replica/transfer.ts",
      text: "  if (!peer.acked) return;\n",
      instead: "",
      scenario: "a brick that is slow to accept the view has the changed records read only once",
    },
  ]),
  ...inFile("test/sim/rules/views.test.ts", [
    {
      name: "scale: a new primary reads its shard separately to count hidden bytes",
      file: "brick/upkeep/rewrite/compactor.ts",
      text: "mayRun: isLeadConfirmed,",
      instead: "mayRun: isLeadConfirmed, pageRecords: 128,",
      scenario: "a new primary reads its shard once, for both repair and the count of hidden bytes",
    },
  ]),
  ...inFile("control/raft/raft-thesis.test.ts", [
    {
      name: "scale: read rounds go to learners, too",
      file: "control/raft/read-index.ts",
      text: "sendHeartbeats(raft, leader, configurationOf(raft).voters);",
      instead: "sendHeartbeats(raft, leader, [...leader.peers.keys()]);",
      scenario:
        "Reads: heartbeat rounds go to voters only, and learners still get periodic heartbeats",
    },
  ]),
  ...inFile("test/real/index-filters.test.ts", [
    {
      name: "scale: the index's filters push each other out of the cache",
      file: "brick/platform/linux/kv-io.ts",
      text: "cacheIndexAndFilterBlocks: false,",
      instead: "cacheIndexAndFilterBlocks: true,",
      scenario: "a key that is not in a large index is rejected without reading the index",
    },
  ]),
  ...inFile("brick/store/index/chunk-index.test.ts", [
    {
      name: "scale: a chunk's place that was read before a checkpoint is cached after it",
      file: "brick/store/index/chunk-index.ts",
      text: "if (version === this.storedVersion) this.#remember(",
      instead: "if (version <= this.storedVersion) this.#remember(",
      scenario: "a load does not cache an old entry if a checkpoint ends meanwhile",
    },
    {
      name: "scale: a chunk's old place replaces the one that a checkpoint has cached",
      file: "brick/store/index/chunk-index.ts",
      text: "      if (this.#findUnwritten(name) !== undefined) continue;\n",
      instead: "",
      scenario: "a load does not cache an old entry if a checkpoint is under way meanwhile",
    },
  ]),
  ...inFile("brick/map/table/map-table.slow.test.ts", [
    {
      name: "scale: a map record is cached in a bucket that the read-ahead has evicted",
      file: "brick/map/table/map-table.ts",
      text: "      bucket = this.#bucket(kind, shard, incarnation, key.branch);\n",
      instead: "",
      scenario: "a record that is read ahead after its branch left the cache hides no change",
    },
  ]),
  ...inFile("brick/map/table/table-sweep.test.ts", [
    {
      name: "scale: the sweep reads a discarded table again and again",
      file: "brick/map/table/table-sweep.ts",
      text: "this.#tables.delete(name);",
      instead: "",
      scenario: "a discarded table is read once, and then the sweep leaves the store alone",
    },
    {
      name: "scale: the sweep keeps searching the store for tables",
      file: "brick/map/table/table-sweep.ts",
      text: "undefined ? null :",
      instead: "undefined ? Buffer.from([keyPrefix]) :",
      scenario: "a discarded table is read once, and then the sweep leaves the store alone",
    },
    {
      name: "scale: the sweep removes live tables",
      file: "brick/map/table/table-sweep.ts",
      text: "!isLive(table)",
      instead: "true",
      scenario: "a discarded table is read once, and then the sweep leaves the store alone",
    },
    {
      name: "scale: the sweep misses what a checkpoint writes to a discarded table",
      file: "brick/map/table/map-table.ts",
      text: "of written) this",
      instead: "of written) if (!table.dropped) this",
      scenario: "records that a running checkpoint writes behind the sweep are removed too",
    },
    {
      name: "scale: the sweep misses tables from before a restart",
      file: "brick/map/table/table-sweep.ts",
      text: "this.#search(kv);",
      instead: "",
      scenario: "tables from before a restart are removed, whenever they are discarded",
    },
  ]),
  ...inFile("brick/map/table-queries.test.ts", [
    {
      name: "scale: a map record that is not fetched yet is cached as absent",
      file: "brick/map/table/map-table.ts",
      text: "      else if (this.#storedReads?.isComplete === false) return undefined;\n",
      instead: "",
      scenario: "a record that a query has yet to fetch is not cached as absent",
    },
    {
      name: "scale: a query uses map records that a checkpoint has replaced",
      file: "brick/map/table-queries.ts",
      text: "if (version !== this.#table.storedVersion) reads",
      instead: "if (version > this.#table.storedVersion) reads",
      scenario: "a query does not use what it fetched before a checkpoint",
    },
  ]),
  ...inFile("test/sim/api/listings.test.ts", [
    {
      name: "scale: a list of snapshots goes through all volumes for each",
      file: "control/api/snapshots/snapshots.ts",
      text: "volumeByUuid(state, uuid)?.name ?? `",
      instead: "Object.values(state.volumes).find((volume) => volume.uuid === uuid)?.name ?? `",
      scenario: "the cost of every listing is linear in volumes, snapshots and backups",
    },
  ]),
  ...inFile("test/sim/upkeep/scrub.test.ts", [
    {
      name: "scale: the scrub begins anew at every start",
      file: "brick/store/upkeep/scrub.ts",
      text: "decodeScrubPosition(deps.kv.get(scrubKvKey));",
      instead: "decodeScrubPosition(undefined);",
      scenario: "a brick that crashes every day and takes no writes still completes its scrub",
    },
  ]),
  ...inFile("test/sim/upkeep/repair-pace.long.test.ts", [
    {
      name: "scale: repair gives way to its own writes",
      file: "brick/store/store.ts",
      text: "this.queuedBytes === this.#log.backgroundBytes + this.#writer.backgroundBytes;",
      instead: "this.queuedBytes === 0;",
      scenario: "on an idle cluster, repair runs at the speed of the disks, also in small chunks",
    },
    {
      name: "scale: a copy that its brick has put off counts as made",
      file: "brick/upkeep/repair/copy-service.ts",
      text: "answer: () => reply(outcomes),",
      instead:
        'answer: () => reply(outcomes.map((outcome) => (outcome === "later" ? "copied" : outcome))),',
      scenario: "the map names no copy that a slow brick has put off",
    },
    {
      name: "scale: repair takes no notice of busy hosts",
      file: "brick/upkeep/repair/copy-service.ts",
      text: "return share.areHostsBusy;",
      instead: "return false;",
      scenario: "while hosts are busy, a larger share of time makes a rebuild faster",
    },
    {
      name: "scale: a reboot of over a minute copies the map",
      file: "control/membership/membership.ts",
      text: "transferAfterMs: 15 * 60_000,",
      instead: "transferAfterMs: 60_000,",
      scenario: "a reboot of five minutes does not copy the map to another brick",
    },
  ]),
];
