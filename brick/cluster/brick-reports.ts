import type { BadLink } from "../rpc/link-watch.ts";
import { linkFaults } from "../rpc/paths.ts";
import type { BrickNumber } from "../sizes.ts";

/** What bricks report about themselves, as the cluster state keeps it. */

/** What a brick reports about its garbage and how short of space it is. Sizes are in bytes. */
export interface SpacePressure {
  /** The part of the capacity that new data cannot use. */
  readonly reserveBytes: number;
  /** Which file system holds the brick, and how much more of it the log may come to take. */
  readonly fileSystem?: { readonly id: string; readonly wantedBytes: number } | undefined;
  /** The size of all its chunks with their headers, garbage included. */
  readonly storedBytes: number;
  /** The estimated bytes of its chunks that wait for a sweep. */
  readonly deadBytes: number;
  /** Overwritten bytes inside live chunks (all copies), in the shards this brick leads. */
  readonly hiddenBytes: number;
  /** What compaction has to copy or free in those shards (placement/debt.ts). */
  readonly debtBytes?: number | undefined;
  /** The bytes that the brick's last garbage collection sweep freed. */
  readonly lastSweptBytes: number;
  /** The brick is short of space, and may have to throttle writes at any moment. */
  readonly short: boolean;
  /** The brick has throttled writes in the last few seconds. */
  readonly throttled: boolean;
  /** The brick is full, but garbage collection may be about to free space. */
  readonly reclaiming: boolean;
  /** The brick is full, and so is its file system. */
  readonly outOfSpace: boolean;
  /** After a restart or an absence, overwritten data stay on the brick until it has swept. */
  readonly ignoresReleases?: boolean | undefined;
  /** The brick has just started or taken over shards, and is still counting their garbage. */
  readonly counting?: boolean | undefined;
}

export const deferredBranchesMax = 256;

/** What a brick listens for. */
export const ports = ["peer", "portal", "api"] as const;
export type Port = (typeof ports)[number];
export const closedPortsMax = 48;

export interface ClosedPort {
  readonly peer: BrickNumber;
  readonly port: Port;
}

export interface BrickHealth {
  /** The number of damaged chunks found since the brick started. */
  readonly corruptChunks: number;
  /** How many shards with this brick as their primary are still being repaired. */
  readonly repairPending: number;
  /**
   * The branches whose chunks in those shards wait to get further copies (raise-plan.ts). Sorted.
   * Absent if there are none, and "any" if there are more than `deferredBranchesMax`.
   */
  readonly deferredBranches?: readonly number[] | "any" | undefined;
  /** Present once none of those shards has a chunk left to move for this `balanceGoal`. */
  readonly balanced?: { readonly goal: string; readonly shardCount: number } | undefined;
  /** The class moves that are done in those shards (placement/class-moves.ts), while any run. */
  readonly classMoved?: { readonly upTo: number; readonly shardCount: number } | undefined;
  /** The number of encrypted volumes whose keys the brick lacks. */
  readonly keysLacking: number;
  /** Bricks that are up but not directly reachable from this one (rpc/relay.ts). Sorted. */
  readonly brokenLinks: readonly BrickNumber[];
  /** Its links that lose large or many packets (rpc/link-watch.ts). Absent if there are none. */
  readonly badLinks?: readonly BadLink[] | undefined;
  /** Ports of other bricks to which it cannot connect (closed-ports.ts). Absent likewise. */
  readonly closedPorts?: readonly ClosedPort[] | undefined;
  /** The brick gets too little CPU time (metrics/loop-delay.ts). */
  readonly isStarved: boolean;
}

/** Flash, or a spinning disk. */
export const deviceClasses = ["ssd", "hdd"] as const;
export type DeviceClass = (typeof deviceClasses)[number];

/** Why writes should avoid a brick that is up, worst first (control/membership/impairments.ts). */
export const impairments = [...linkFaults, "disconnected", "hung", "slow"] as const;
export type Impairment = (typeof impairments)[number];

/** The part of a brick's record that each start begins anew. */
export interface BrickCondition {
  /** Absent if the brick cannot tell, and no option says. */
  readonly deviceClass?: DeviceClass;
  /** Present while this flash sheds data (placement/class-moves.ts). */
  readonly classMove?: number;
  /** The brick has announced a planned stop. Once it is down, only a new boot brings it up. */
  readonly isStopping?: true;
  /** The brick has stopped itself for an error of its disk. */
  readonly hasFailedDisk?: true;
  /** The brick has stopped itself, because the path of its folder no longer led to its disk. */
  readonly isUnmounted?: true;
  /** The cluster time at which its rebuild began. Absent once the brick is back. */
  readonly rebuildSinceMs?: number;
  readonly impairment?: Impairment;
  /** The brick is up and impaired, and writes go on without it (placement/bypass.ts). */
  readonly isBypassed?: true;
}
