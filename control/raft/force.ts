import { assert } from "../../brick/assert.ts";
import { encodeConfiguration } from "./configuration.ts";
import { persistEntry } from "./outbox.ts";
import { appendToLog, type Raft } from "./raft-state.ts";
import type { Configuration } from "./raft-types.ts";
import { becomeFollower } from "./roles.ts";

/** The term grows by this much, past any term of the lost voters, so no survivor follows them. */
const termLeap = 2 ** 20;

/**
 * Forces a quorum: makes this server the only voter, without the consent of a majority. This is
 * outside Raft's safety guarantee: entries that only the lost voters had are gone, and those voters
 * may elect their own leader. An operator accepts that risk when most voters are permanently lost.
 *
 * The change is a single log entry, so it is atomic across a power cut. The server then wins an
 * election alone and commits its whole log. The entry also lists the expelled bricks, so that every
 * survivor ignores them as soon as it has the entry, and after every restart.
 */
export function takeForce(raft: Raft, configuration: Configuration): void {
  assert(configuration.voters.length === 1 && configuration.voters[0] === raft.self);
  assert(raft.log.holes.length === 0, "a log with holes cannot be committed");
  // Stop waiting for lost log entries: no leader remains that could resend them.
  raft.healing = null;
  becomeFollower(raft, raft.term + termLeap, 0);
  const payload = encodeConfiguration(configuration);
  const index = raft.log.lastIndex + 1;
  const entry = { index, term: raft.term, kind: "configuration", payload } as const;
  appendToLog(raft, entry);
  persistEntry(raft.outbox, entry);
  raft.electionDeadlineMs = raft.nowMs;
}
