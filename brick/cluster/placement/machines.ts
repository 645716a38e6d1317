import type { BrickNumber } from "../../sizes.ts";
import type { BrickRecord, ClusterState } from "../cluster-state.ts";
import type { MachineFacts, MachineRecord } from "../records/machine-record.ts";
import { domainsOf } from "./failure-domain.ts";

/**
 * Detects which bricks run on the same machine. Names are unreliable: cloned VMs share their host
 * name and /etc/machine-id, and containers on one machine each have their own. But the kernel's
 * random boot id is the same for all processes of a machine, and unique to it.
 *
 * The boot id changes on reboot, so the cluster also gives each machine a stable id, which survives
 * while its bricks restart one by one.
 */

/** Identifies the machine of a starting brick. `before` is its machine at its previous start. */
export function machineAtStart(
  others: readonly BrickRecord[],
  before: MachineRecord | undefined,
  { name, kernel }: MachineFacts,
): MachineRecord {
  const neighbour = others.find(({ machine }) => machine?.kernel === kernel)?.machine;
  const isSame = before !== undefined && isSameMachine(before, { name, kernel });
  return { id: neighbour?.id ?? (isSame ? before.id : kernel), name, kernel };
}

/**
 * If both host name and kernel boot id changed, assume that the disk moved to another machine. If
 * the machine was really renamed and rebooted, its other bricks adopt the new id as they start.
 */
export function isSameMachine(before: MachineFacts, { name, kernel }: MachineFacts): boolean {
  return before.kernel === kernel || before.name === name;
}

/**
 * The rack of a starting brick. The one that it reports is stored on its disk. So a disk that comes
 * to a machine takes that machine's rack, unless the operator has given it a new one.
 */
export function rackAtStart(
  others: readonly BrickRecord[],
  before: BrickRecord,
  { domain, machine }: { domain: string; machine?: MachineFacts | undefined },
): string {
  if (machine === undefined || domain !== before.domain) return domain;
  const isNewHere = before.machine ? !isSameMachine(before.machine, machine) : domain === "";
  if (!isNewHere) return domain;
  const named = others.filter((other) => other.domain !== "" && other.status !== "removed");
  const sharing = (fact: keyof MachineFacts) =>
    named.find((other) => other.machine?.[fact] === machine[fact]);
  // After a reboot, a moved disk may start before the machine's own ones.
  return (sharing("kernel") ?? (before.machine && sharing("name")))?.domain ?? domain;
}

/** Whether messages between the two bricks cross no link. */
export function shareMachine({ bricks }: ClusterState, a: BrickNumber, b: BrickNumber): boolean {
  const id = bricks[a]?.machine?.id;
  return a === b || (id !== undefined && id === bricks[b]?.machine?.id);
}

/**
 * A gateway's siblings are the bricks on its machine. A cluster on one machine has none, since they
 * would save no link there.
 */
export function areSiblings(state: ClusterState, a: BrickNumber, b: BrickNumber): boolean {
  if (a === b) return true;
  if (!shareMachine(state, a, b)) return false;
  const { of } = domainsOf(state);
  return of(a) === of(b);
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

/** Matches mentions of bricks in a message, such as "brick 2" or "bricks 1, 3". */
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
      // Print a machine's name once for consecutive bricks on it: "bricks 1, 2 on a, 3 on b".
      return names[at] === "" || names[at] === names[at + 1] ? each : `${each} on ${names[at]}`;
    };
    return (singular ?? plural) + (number ?? list).replace(/\d+/g, withName);
  });
}
