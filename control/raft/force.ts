import { assert } from "../../brick/assert.ts";
import { encodeConfiguration } from "./configuration.ts";
import { persistEntry } from "./outbox.ts";
import { appendToLog, type Raft } from "./raft-state.ts";
import type { Configuration } from "./raft-types.ts";
import { becomeFollower } from "./roles.ts";

/** Above every term that the lost voters can have reached, so that no survivor follows them. */
const termLeap = 2 ** 20;

/**
 * Makes this server the only voter, without the consent of a majority. Raft's safety does not cover
 * this: entries that only the lost voters had are gone, and those voters may elect a leader of
 * their own. An operator accepts that when most voters are lost for good.
 *
 * It is a single entry of the log, so a power cut leaves it done or not done. The server then wins
 * an election alone, and commits all of its log. The entry also lists the expelled bricks, so that
 * every survivor ignores them from the moment it has the entry, and after every restart.
 */
export function takeForce(raft: Raft, configuration: Configuration): void {
  assert(configuration.voters.length === 1 && configuration.voters[0] === raft.self);
  assert(raft.log.holes.length === 0, "a log with holes cannot be committed");
  // No leader is left who could send the end of a log that was cut off.
  raft.healing = null;
  becomeFollower(raft, raft.term + termLeap, 0);
  const payload = encodeConfiguration(configuration);
  const index = raft.log.lastIndex + 1;
  const entry = { index, term: raft.term, kind: "configuration", payload } as const;
  appendToLog(raft, entry);
  persistEntry(raft.outbox, entry);
  raft.electionDeadlineMs = raft.nowMs;
}
