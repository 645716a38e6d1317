import type { BrickRecord, ClusterState } from "./cluster-state.ts";
import type { MachineFacts, MachineRecord } from "./machine-record.ts";

/**
 * Which bricks run on one machine. No name tells that: cloned virtual machines share their host
 * name and /etc/machine-id, and containers on one machine each have their own. But all processes of
 * a machine see the same random boot id of its kernel, and no other machine has that.
 *
 * The boot id changes when the machine restarts. So the cluster gives a machine an id of its own,
 * which lasts while its bricks come back one by one.
 */

/** Identifies the machine of a starting brick. `before` is its machine at its previous start. */
export function machineAtStart(
  others: readonly BrickRecord[],
  before: MachineRecord | undefined,
  { name, kernel }: MachineFacts,
): MachineRecord {
  const neighbour = others.find(({ machine }) => machine?.kernel === kernel)?.machine;
  // If both name and kernel are new, assume that the disk was moved. If the machine was instead
  // renamed and rebooted, its other bricks adopt the new id when they start.
  const isSame = before !== undefined && (before.kernel === kernel || before.name === name);
  return { id: neighbour?.id ?? (isSame ? before.id : kernel), name, kernel };
}

/** The display name of the brick's machine, or "" if unknown. Duplicate names get an address. */
export function machineName(
  { bricks }: ClusterState,
  { machine, peerAddress }: BrickRecord,
): string {
  if (machine === undefined) return "";
  const isAmbiguous = Object.values(bricks).some(({ status, machine: other }) => {
    return status !== "removed" && other?.name === machine.name && other.id !== machine.id;
  });
  const host = peerAddress.slice(0, peerAddress.lastIndexOf(":"));
  return isAmbiguous ? `${machine.name}/${host}` : machine.name;
}

/** "brick 2" and "bricks 1, 3" in a sentence. */
const bricksInText = /\b([Bb]rick )(\d+)\b|\b([Bb]ricks )(\d+(?:(?:, | and )\d+)*)\b/g;

/**
 * Adds the machine name to the first mention of each brick in a text: "brick 2 on node-b is down".
 * Leaves the text unchanged if all bricks are on one machine.
 */
export function withMachineNames(state: ClusterState, text: string): string {
  const ids = new Set(Object.values(state.bricks).flatMap(({ machine }) => machine?.id ?? []));
  if (ids.size < 2) return text;
  const named = new Set<string>();
  const nameOf = (number: string) => {
    const brick = state.bricks[number];
    return brick === undefined || named.has(number) ? "" : machineName(state, brick);
  };
  return text.replace(bricksInText, (_, singular, number, plural, list) => {
    const numbers: string[] = (number ?? list).match(/\d+/g);
    const names = numbers.map(nameOf);
    for (const each of numbers) named.add(each);
    let at = -1;
    const withName = (each: string) => {
      at += 1;
      // Neighbours on one machine share its name: "bricks 1, 2 on a, 3 on b".
      return names[at] === "" || names[at] === names[at + 1] ? each : `${each} on ${names[at]}`;
    };
    return (singular ?? plural) + (number ?? list).replace(/\d+/g, withName);
  });
}
