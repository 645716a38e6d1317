import { inFile, type Mutant } from "./mutant.ts";

/** Each mutant loses something of a volume's past, or keeps what was to be gone. */
export const snapshotMutants: readonly Mutant[] = [
  ...inFile("control/state/snapshots/snapshot-histories.slow.test.ts", [
    {
      name: "only the oldest recovery point of a journal keeps its data",
      file: "brick/cluster/branches.ts",
      text: "      else recoveryPoints.push(reader.recoveryPoints);\n",
      instead: "",
      scenario: "under random commands, snapshots and clones keep their content and nothing leaks",
    },
    {
      name: "a snapshot that is being taken keeps nothing yet",
      file: "brick/cluster/branches.ts",
      text: "      readersFrom(pendingSnapshots, () => snapshotReaders(state, Object.values(pendingSnapshots))),\n",
      instead: "",
      scenario: "under random commands, snapshots and clones keep their content and nothing leaks",
    },
    {
      name: "a clone of a clone reads only the nearer one",
      file: "control/state/snapshots/clone-commands.ts",
      text: "[{ branch, generation }, ...origins]",
      instead: "[{ branch, generation }]",
      scenario: "under random commands, snapshots and clones keep their content and nothing leaks",
    },
  ]),
  ...inFile("control/state/snapshots/clone-commands.test.ts", [
    {
      name: "a key is gone with the volume that it was made for",
      file: "brick/crypt/key-domains.ts",
      text: "live.set(keyDomain, {",
      instead:
        "if (keptVolumes(state).some(({ uuid }) => uuid === keyUuid))\n      live.set(keyDomain, {",
      scenario: "a volume's encryption key is kept until its last clone is destroyed",
    },
    {
      name: "any snapshot counts as the one that undoes a rollback",
      file: "control/state/snapshots/clone-commands.ts",
      text: "?.volumes[uuid]?.branch !== volume.branch",
      instead: "?.volumes[uuid] === undefined",
      scenario: "a rollback requires an undo snapshot, and notifies the initiators",
    },
  ]),
  ...inFile("control/state/snapshots/snapshot-commands.test.ts", [
    {
      name: "a volume is deleted with a locked snapshot",
      file: "control/state/volumes/deletion-commands.ts",
      text: "if (locked !== undefined) {",
      instead: "if (locked !== undefined && keepMs === 0) {",
      scenario: "a locked snapshot is kept until the lock expires, and a lock can only be extended",
    },
    {
      name: "a snapshot is ready although its brick has restarted",
      file: "control/state/snapshots/snapshot-commands.ts",
      text: "!isHeld(state, by) || nowMs",
      instead: "nowMs",
      scenario: "a pending snapshot is aborted when its brick restarts, or after a timeout",
    },
    {
      name: "a sanitize leaves the data to a clone",
      file: "control/state/hosts/unit-commands.ts",
      text: "other.family === family && other.uuid !== uuid",
      instead: "other.branch === family && other.uuid !== uuid",
      scenario:
        "a volume is not sanitized while snapshots, recovery points or clones read its data",
    },
  ]),
  ...inFile("control/planning/schedule-planner.test.ts", [
    {
      name: "a schedule deletes what another volume of the snapshot needs",
      file: "control/state/schedules/expiry.ts",
      text: "  for (const [uuid, newestFirst] of byVolume) {\n",
      instead: "  for (const [uuid, newestFirst] of [...byVolume].slice(0, 1)) {\n",
      scenario: "a snapshot of several volumes is kept while any volume's retention needs it",
    },
  ]),
  ...inFile("control/planning/journal-planner.test.ts", [
    {
      name: "the window of a journal goes by the wall clock",
      file: "control/state/snapshots/journal-commands.ts",
      text: "  const nowMs = state.clusterTimeMs;\n  const clusterS = Math.floor(nowMs / 1000);\n",
      instead: "  const nowMs = state.wallTimeMs;\n  const clusterS = Math.floor(nowMs / 1000);\n",
      scenario: "a jump of the wall clock deletes no recovery points",
    },
  ]),
  ...inFile("test/sim/snapshots/kept-history.test.ts", [
    {
      name: "history: the leader's date alone counts",
      file: "control/membership/cluster-clock.ts",
      text: "others.length === 0 &&",
      instead: "others.length >= 0 &&",
      scenario: "no kind of history ends early, whatever happens",
    },
    {
      name: "history: a jump of the date displaces young snapshots and backups",
      file: "brick/cluster/records/keep-rule.ts",
      text: "schedulePeriods.some(isYoung)",
      instead: "[].some(isYoung)",
      scenario: "no kind of history ends early, whatever happens",
    },
    {
      name: "history: a new retention applies at once",
      file: "control/api/snapshots/selectors.ts",
      text: "return now || !hasFeature",
      instead: "return now || hasFeature",
      scenario: "no kind of history ends early, whatever happens",
    },
    {
      name: "history: another project's writes destroy a deleted volume",
      file: "brick/cluster/space-freed.ts",
      text: "writers.every(",
      instead: "writers.some(",
      scenario: "no kind of history ends early, whatever happens",
    },
    {
      name: "history: a copy of the cluster expires the original's backups",
      file: "brick/backup/series.ts",
      text: "isLater(record) || isTwin(record)",
      instead: "isLater(record) && isTwin(record)",
      scenario: "a cluster expires no backup that its copy or its original has made",
    },
  ]),
  ...inFile("brick/backup/worker/local-worker.test.ts", [
    {
      name: "history: a slow run keeps the sequence number of its start",
      file: "brick/backup/worker/local-worker.ts",
      text: "opened.listedMs > listedMsMax",
      instead: "opened.listedMs < 0",
      scenario: "a copy of the cluster expires no backup whose run its own runs have overtaken",
    },
    {
      name: "history: the store's clock alone ends a lock",
      file: "brick/backup/retention.ts",
      text: "Math.min(reachedMs(",
      instead: "Math.max(reachedMs(",
      scenario: "a locked backup expires only once the store, the cluster and its age agree",
    },
  ]),
  ...inFile("test/sim/snapshots/kept-history.test.ts", [
    {
      name: "history: a lack of space shortens journals",
      file: "control/snapshots.ts",
      text: "const nowMs = this.#deps.timeMs();\n    const uuids = some.filter(",
      instead:
        'const nowMs = this.#deps.timeMs();\n    if (areBricksFull(state, 2)) this.#deps.decide({ type: "trimJournals", uuids: some, beforeMs: nowMs });\n    const uuids = some.filter(',
      scenario: "an overwrite of a whole volume in a cluster that is 42 % full can be undone",
    },
  ]),
];
