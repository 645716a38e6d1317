import { z } from "zod";
import {
  brickOf,
  type ClusterState,
  isReachable,
  isRemoved,
  type VolumeRecord,
} from "../../../brick/cluster/cluster-state.ts";
import { type Applied, done, refuse } from "../command-result.ts";
import { brickNumber, type CommandIn, leaderCommand, plainCommand } from "../command-row.ts";
import { withMirror, withNewEpoch } from "../mirrors/mirror-rules.ts";
import { withEach } from "../tables.ts";
import { keysMax } from "../volumes/key-commands.ts";
import { withShrinksFinished } from "../volumes/shrink-commands.ts";
import { brickDown, removeBrick, setVoter } from "./brick-commands.ts";

/**
 * How far a forced quorum advances the id counters. The lost voters may have assigned ids that no
 * survivor's Raft log has, but that map replicas and keyrings already use. The jump exceeds what a
 * counter can grow within one lease, so no id is assigned twice.
 */
const counterLeap = 1024;
/** The key counter also skips a number for each key whose short domain it meets. */
const keyDomainLeap = counterLeap + keysMax;
/** A mirror's other site has seen the epochs of all the lost time, and refuses lower ones. */
const epochLeap = 2 ** 24;

export const forceCommands = {
  /** Removes the bricks that a forced quorum has left out. */
  expelBricks: leaderCommand(expelBricks, { bricks: z.array(brickNumber).max(1024).readonly() }),
  /** Logs that an expelled brick has run again, and makes mirrors compare all data. */
  noteExpelled: plainCommand(noteExpelled, { number: brickNumber }),
};
type CommandOf<Type> = CommandIn<typeof forceCommands, Type>;

/** The first command after a forced quorum (raft/force.ts): the expelled bricks are removed. */
function expelBricks(state: ClusterState, { bricks }: CommandOf<"expelBricks">): Applied {
  const left = bricks.filter((number) => !isRemoved(state, number));
  if (left.length === 0) return refuse(state, "no_change", "these bricks are removed already");
  let after = withShrinksFinished(state);
  for (const number of left) {
    const brick = brickOf(after, number);
    if (brick === undefined) continue;
    if (isReachable(brick)) after = brickDown(after, { type: "brickDown", ...brick }).state;
    after = setVoter(after, { type: "setVoter", number, voter: false }).state;
    const anyway = { drained: false, force: true, acceptLoss: true };
    after = removeBrick(after, { type: "removeBrick", number, ...anyway }).state;
  }
  const { attachmentEpochNext, branchNext, brickNumberNext, keyDomainNext } = after;
  after = {
    ...after,
    brickNumberNext: Math.max(brickNumberNext, ...left.map((number) => number + 1)),
    // Drop all attachments: shards may have seen newer ones that only the lost voters recorded.
    attachments: {},
    attachmentEpochNext: attachmentEpochNext + epochLeap,
    branchNext: branchNext + counterLeap,
    keyDomainNext: keyDomainNext + keyDomainLeap,
    volumes: withEach(after.volumes, inLaterGeneration),
    deleted: withEach(after.deleted, (volume) => ({
      ...inLaterGeneration(volume),
      attachment: null,
    })),
  };
  for (const mirror of Object.values(after.mirrors)) {
    // A failover may have ended in the lost time, and must not happen again with older data.
    const task =
      mirror.task === "failover" || mirror.task === "forcedFailover" ? null : mirror.task;
    after = withNewEpoch(after, { ...mirror, task, mayHaveReverted: true }, undefined);
  }
  return done(after);
}

/**
 * Unless both sites are at feature level 2, a primary cannot fence the expelled brick, and may have
 * sent it writes that it will not send again. That cannot happen to a site that has always been the
 * primary. The epoch stays, because a new one would drop what the secondary has not yet stored.
 */
function noteExpelled(state: ClusterState): Applied {
  // A copy of the state, or no event would be derived.
  let after = { ...state };
  for (const mirror of Object.values(state.mirrors)) {
    if (mirror.mayHaveReverted || (mirror.role !== "secondary" && mirror.term === 1)) continue;
    after = withMirror(after, { ...mirror, mayHaveReverted: true, revision: mirror.revision + 1 });
  }
  return done(after);
}

function inLaterGeneration<Volume extends VolumeRecord>(volume: Volume): Volume {
  return { ...volume, generation: volume.generation + counterLeap };
}
