import { inFile, type Mutant } from "./mutant.ts";

/** Each mutant breaks a rule of Raft or its storage, and is caught by one test of that module. */
export const raftMutants: readonly Mutant[] = [
  ...inFile("control/raft/raft-store-full.test.ts", [
    {
      name: "Raft treats entries without disk space as durable",
      file: "control/raft/raft-store.ts",
      text: "        if (this.#closed) throw closedFull;\n",
      instead: "        return;\n",
      scenario: "a full disk delays writes until there is space, and loses none",
    },
    {
      name: "Raft drops a snapshot that replaced its log",
      file: "control/raft/raft-store.ts",
      text: "    if (replacesLog) return this.#withSpace",
      instead: "    if (replacesLog && this.#closed) return this.#withSpace",
      scenario: "a full disk delays writes until there is space, and loses none",
    },
    {
      name: "Raft preallocates no space for its log",
      file: "control/raft/raft-store.ts",
      text: "      await this.#writeZerosAhead();\n",
      instead: "",
      scenario: "a full disk accepts votes and entries until the preallocated space is used up",
    },
  ]),
  ...inFile("control/raft/raft-thesis.test.ts", [
    {
      name: "a Raft leader does not step down without a quorum",
      file: "control/raft/raft.ts",
      text: "if (raft.nowMs - contactMs > raft.timing.electionTimeoutMsMax) {",
      instead: "if (contactMs < 0) {",
      scenario: "Check-quorum: a leader steps down when no majority replies",
    },
    {
      name: "a Raft server votes while it hears a leader",
      file: "control/raft/raft.ts",
      text: "      if (isSticky(raft) && !message.transfer) return;\n",
      instead: "",
      scenario:
        "Votes: requests are ignored while a leader is alive, except in a leadership transfer",
    },
    {
      name: "two membership changes of Raft overlap",
      file: "control/raft/membership.ts",
      text: "const pending = raft.configurations.at(-1)!.index > raft.commitIndex;",
      instead: "const pending = raft.commitIndex < 0;",
      scenario: "Membership: a change is refused while the previous one is uncommitted",
    },
    {
      name: "Raft's membership changes before the leader has committed an entry",
      file: "control/raft/membership.ts",
      text: "if (pending || raft.commitIndex < role.firstIndex) {",
      instead: "if (pending) {",
      scenario: "Membership: a new leader refuses changes until it commits an entry of its term",
    },
    {
      name: "a Raft read is confirmed by an earlier round",
      file: "control/raft/read-index.ts",
      text: "role.reads.push({ id, round: role.round + 1 });",
      instead: "role.reads.push({ id, round: role.round });",
      scenario: "Reads: a read waits for a later heartbeat round and for a commit in this term",
    },
    {
      name: "a Raft server votes though it may have forgotten entries",
      file: "control/raft/raft-state.ts",
      text: "  return raft.healing === null;\n",
      instead: "  return raft.self > 0;\n",
      scenario:
        "Log loss: a server that may have lost entries neither votes nor stands for election",
    },
    {
      name: "a Raft learner votes before it has the log",
      file: "control/raft/membership.ts",
      text: 'if (change.type === "promote" && !hasCaughtUp(raft, role, change.brick)) {',
      instead: 'if (change.type === "promote" && role.peers.get(change.brick) === undefined) {',
      scenario: "Membership: a learner has no vote, and must catch up to be promoted",
    },
  ]),
  ...inFile("control/raft/raft.test.ts", [
    {
      name: "a Raft leader commits an older leader's entry by its copies",
      file: "control/raft/raft.ts",
      text: "if (index <= raft.commitIndex || raft.log.termAt(index) !== raft.term) return;",
      instead: "if (index <= raft.commitIndex) return;",
      scenario: "Leaders: an entry of an earlier term commits only with one of this term (5.4.2)",
    },
  ]),
  ...inFile("control/raft/raft-store.slow.test.ts", [
    {
      name: "Raft's tail file is not flushed",
      file: "control/raft/raft-store.ts",
      text: "    await file.write((this.#tail.batch % 2) * tailSlotBytes, [encodeTail(this.#tail)]);\n    await file.sync();\n",
      instead:
        "    await file.write((this.#tail.batch % 2) * tailSlotBytes, [encodeTail(this.#tail)]);\n",
      scenario:
        "an acknowledged entry that is damaged after a power cut is not taken for a torn write",
    },
  ]),
  ...inFile("control/raft/raft-log-replay.test.ts", [
    {
      name: "damage at the end of Raft's log counts as a torn tail",
      file: "control/raft/raft-log-replay.ts",
      text: "!isLastComplete && lastBatch > flushedBatch;",
      instead: "!isLastComplete;",
      scenario: "a corrupt last batch that was flushed is damage: its entries await repair",
    },
    {
      name: "Raft's tail counts as the last one although the other slot is unreadable",
      file: "control/raft/raft-log-replay.ts",
      text: "const isTailKnown = tail.isLast && lastBatch",
      instead: "const isTailKnown = lastBatch",
      scenario: "the extent of a loss is unknown if the log's end and the file `tail` are damaged",
    },
    {
      name: "an outdated tail of Raft's log is trusted",
      file: "control/raft/raft-log-replay.ts",
      text: "tail.isLast && lastBatch <= flushedBatch + 1;",
      instead: "tail.isLast;",
      scenario: "a tail file that lags the log by more than one batch counts as damaged",
    },
    {
      name: "an unreadable slot of Raft's tail counts as never written",
      file: "control/raft/raft-log-format.ts",
      text: "isLast: isEach && before.batch === Math.max(0, latest.batch - 1) };",
      instead: "isLast: isEach || before.batch === 0 };",
      scenario: "the newer slot of the file `tail` is trusted only if the other is one batch older",
    },
  ]),
];
