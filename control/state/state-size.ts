import { assert } from "../../brick/assert.ts";
import { MiB } from "../../brick/sizes.ts";
import { raftLimits } from "../raft/raft-limits.ts";
import { commandTable } from "./cluster-machine.ts";
import type { CommandFault } from "./command-result.ts";
import { type Command, commandBytesMax } from "./commands.ts";

/**
 * The cluster state must fit into a Raft snapshot, which it would not if all its tables were full.
 * Once the state has half that size, commands that add to it are refused. The other half is
 * reserved for automatic changes, such as bricks that go down and return.
 */
export const stateBytesMax = raftLimits.snapshotBytesMax / 2;
/** Automatic snapshots are refused at this lower size, which leaves space for users' commands. */
export const automaticBytesMax = (stateBytesMax * 3) / 4;
assert(commandBytesMax <= raftLimits.payloadBytesMax);
/** The size is measured only at Raft snapshots, so leave a margin for growth between two. */
assert(stateBytesMax + 4 * raftLimits.snapshotEveryLogBytes <= raftLimits.snapshotBytesMax);

/**
 * Returns why the state is too large for the command, or null if it is not. `stateBytes` is the
 * size of the last Raft snapshot.
 */
export function spaceRefusal(stateBytes: number, command: Command): CommandFault | null {
  const isAutomatic =
    command.type === "beginSnapshot" && !["named", "clone"].includes(command.kind ?? "named");
  const bytesMax = isAutomatic ? automaticBytesMax : stateBytesMax;
  if (stateBytes <= bytesMax || !isAdding(command)) return null;
  const [size, most] = [stateBytes, bytesMax].map((bytes) => Math.floor(bytes / MiB));
  const what = isAutomatic ? "schedules and journals add nothing" : "nothing is added";
  const message = `cannot ${command.type}: the cluster state has ${size} MiB, and from ${most} MiB on ${what}; delete volumes, snapshots, hosts or access rules that are not needed`;
  return { code: "limit", message };
}

function isAdding(command: Command): boolean {
  if (command.type === "labelVolume" && Object.keys(command.set).length === 0) return false;
  if (command.type !== "changeUnit") return commandTable[command.type].isAdding;
  const { change } = command;
  if (change.type !== "reserveOut") return false;
  const registers = ["register", "registerAndIgnore", "registerAndMove"].includes(change.action);
  // An all-zero SCSI reservation key unregisters, which does not enlarge the state.
  return registers && !/^0+$/.test(change.actionKey);
}
