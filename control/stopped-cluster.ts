import type { StoppedRaft } from "./raft/raft-folder.ts";
import type { Entry, Hole, Snapshot } from "./raft/raft-types.ts";
import { decodeEnvelope } from "./state/commands.ts";
import { applyEntry } from "./state/committed-entry.ts";
import {
  decodeSnapshot,
  emptyMachine,
  type ReplicatedMachine,
} from "./state/replicated-machine.ts";

/** The cluster state as the folders of stopped bricks tell it. */
export interface StoppedCluster {
  readonly machine: ReplicatedMachine;
  /** Why newer entries could not be used, if there were any; null: there are none. */
  readonly fault: string | null;
}

/**
 * The newest state that the logs of some stopped bricks give together; null: they know none.
 *
 * Whatever was committed with their help is in the log that a vote among them would prefer. Its
 * last entries may never have committed. But then nobody was told of them, and they may count as
 * well. A damaged entry is taken from another brick.
 */
export function newestCluster(rafts: readonly StoppedRaft[]): StoppedCluster | null {
  const [newest] = [...rafts].sort(newerFirst);
  if (newest === undefined) return null;
  let { machine, index, fault } = newestSnapshot(rafts);
  for (;;) {
    const entry = entryAt(index + 1, newest, rafts);
    if (entry === null) break;
    if (!("payload" in entry)) {
      fault = `entry ${entry.index} of its log is damaged`;
      break;
    }
    if (entry.kind === "command") {
      const applied = applyEntry(machine, entry.payload);
      if (!applied.ok) {
        fault = applied.message;
        break;
      }
      machine = applied.machine;
    }
    index = entry.index;
  }
  if (index < lastOf(newest).index) fault ??= `entry ${index + 1} of its log is lost`;
  if (!newest.hasEnd) fault ??= "the end of its log is lost";
  return machine.cluster.version === 0 ? null : { machine, fault };
}

/**
 * The wall clock at the newest command that the brick has, in ms since 1970; 0: not known. The
 * brick ran at least until then. Times of files may be those of a copy.
 */
export function lastCommandMs({ log, snapshot }: StoppedRaft): number {
  for (const entry of log.toReversed()) {
    if (!("payload" in entry) || entry.kind !== "command") continue;
    const decoded = decodeEnvelope(entry.payload);
    const { wallMs = 0 } = decoded.ok ? decoded.envelope : {};
    if (wallMs > 0) return wallMs;
  }
  const decoded = snapshot === null ? null : decodeSnapshot(snapshot.data);
  return decoded?.ok ? decoded.machine.cluster.wallTimeMs : 0;
}

/** Raft §5.4.1: "up-to-date" is the log with the later last term, then the longer one. */
function newerFirst(a: StoppedRaft, b: StoppedRaft): number {
  const [lastA, lastB] = [lastOf(a), lastOf(b)];
  return lastB.term - lastA.term || lastB.index - lastA.index;
}

function lastOf({ log, snapshot }: StoppedRaft): Hole {
  return log.at(-1) ?? snapshot ?? { index: 0, term: 0 };
}

/** What a snapshot covers has committed, so the newest one of any brick will do. */
function newestSnapshot(rafts: readonly StoppedRaft[]) {
  let fault: string | null = null;
  const snapshots = rafts.flatMap(({ snapshot }) => (snapshot === null ? [] : [snapshot]));
  for (const { index, data } of snapshots.sort((a: Snapshot, b: Snapshot) => b.index - a.index)) {
    const decoded = decodeSnapshot(data);
    if (decoded.ok) return { machine: decoded.machine, index, fault };
    fault = decoded.message;
  }
  return { machine: emptyMachine, index: 0, fault };
}

/** The entry of the newest log, with its content if any brick has that. */
function entryAt(
  index: number,
  newest: StoppedRaft,
  rafts: readonly StoppedRaft[],
): Entry | Hole | null {
  const entry = inLog(newest, index);
  if (entry === null || "payload" in entry) return entry;
  const same = rafts.map((raft) => inLog(raft, index));
  return same.find((other) => other?.term === entry.term && "payload" in other) ?? entry;
}

function inLog({ log }: StoppedRaft, index: number): Entry | Hole | null {
  const first = log[0]?.index ?? 0;
  return log[index - first] ?? null;
}
