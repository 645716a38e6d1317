import type { StoppedRaft } from "./raft/raft-folder.ts";
import type { Entry, Hole, Snapshot } from "./raft/raft-types.ts";
import { decodeEnvelope } from "./state/commands.ts";
import { applyEntry } from "./state/committed-entry.ts";
import {
  decodeSnapshot,
  emptyMachine,
  type ReplicatedMachine,
} from "./state/replicated-machine.ts";

/** The cluster state as reconstructed from the folders of stopped bricks. */
export interface StoppedCluster {
  readonly machine: ReplicatedMachine;
  /** Why newer entries could not be used; null if no entry is known to be missing. */
  readonly fault: string | null;
}

/**
 * The newest state that the logs of some stopped bricks yield together; null if they have none.
 *
 * Every entry that these bricks helped to commit is in the log that would win an election among
 * them. Its last entries may be uncommitted, but applying those is harmless, because no client was
 * told their outcome. A damaged entry is read from another brick.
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
 * The wall-clock time of the brick's newest command, in ms since 1970; 0 if unknown. The brick ran
 * at least until then. File times are unreliable, because the folder may be a copy.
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

/** A snapshot holds only committed entries, so the newest one of any brick can be used. */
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

/** The newest log's entry at `index`. If its payload is damaged, another brick's copy is used. */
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
