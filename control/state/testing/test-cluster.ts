import type { ClusterState } from "../../../brick/cluster/cluster-state.ts";
import { ownLevels } from "../../../brick/rpc/feature-level.ts";
import { advanceTime, apply, emptyClusterState } from "../cluster-machine.ts";
import type { CommandResult } from "../command-result.ts";
import type { Command } from "../commands.ts";
import { checkState } from "./check-state.ts";

/** The wall-clock time at which test clusters start: 2026-12-24, 12:00 UTC. */
export const firstWallMs = 1_798_113_600_000;

/** The example repository. It is encrypted with the cluster's first key. */
export const exampleRepository = {
  name: "offsite",
  id: uuid(60),
  address: "s3://backup/end",
  endpoint: "https://s3.example.org",
  region: "",
  isEncrypted: true,
  isConfirmed: false,
  rateBytes: 0,
  brick: 0,
  keyDomain: 1,
  sealed: "c2VhbGVk",
} as const;

/** Tests that fill a table to its limit would spend seconds on checking it again and again. */
const checkedSizeMax = 200;

/** A cluster state to which tests apply commands directly, without Raft. */
export class TestCluster {
  state: ClusterState = emptyClusterState;

  constructor(
    brickCount: number,
    shardCount = 4,
    shardSpan = 1,
    shardsPerBrick = 0,
    level = ownLevels.newest,
  ) {
    const layout = { shardCount, shardSpan, shardsPerBrick, level };
    this.ok({ type: "initCluster", clusterId: uuid(999), ...layout, ...facts(1, 1) });
    for (let number = 2; number <= brickCount; number += 1) this.join(number);
  }

  run(command: Command): CommandResult {
    const { state, result } = apply(this.state, command);
    const { branchNext, brickNumberNext, snapshots } = state;
    const size = Math.max(branchNext, brickNumberNext, snapshots.length);
    if (size <= checkedSizeMax) checkState(state, this.state);
    this.state = state;
    return result;
  }

  ok(command: Command): number {
    const result = this.run(command);
    if (!result.ok) throw new Error(`${command.type}: ${result.fault.message}`);
    return result.value;
  }

  /** Applies a command that must be refused, and returns the error code. Throws otherwise. */
  refused(command: Command): string {
    const before = this.state;
    const result = this.run(command);
    if (result.ok) throw new Error(`${command.type} was not refused`);
    if (this.state !== before) throw new Error(`${command.type} was refused but changed the state`);
    return result.fault.code;
  }

  /** Advances cluster time and wall time. */
  wait(ms: number): void {
    const { clusterTimeMs, wallTimeMs } = this.state;
    const wallMs = (wallTimeMs === 0 ? firstWallMs : wallTimeMs) + ms;
    this.state = advanceTime(this.state, clusterTimeMs + ms, wallMs);
  }

  join(number: number): void {
    const id = `token-${number}`;
    const hash = "a".repeat(64);
    this.ok({ type: "addJoinToken", id, hash, lifeMs: 60_000 });
    this.ok({ type: "joinBrick", tokenId: id, tokenHash: hash, ...facts(number, 0), spare: false });
    this.announce(number, 1);
  }

  announce(number: number, boot: number, flags: AnnouncementFlags = {}) {
    return this.ok(announcement(number, boot, flags));
  }

  down(number: number): void {
    const { boot } = this.state.bricks[number]!;
    this.ok({ type: "brickDown", number, boot });
  }

  up(number: number): void {
    const { boot } = this.state.bricks[number]!;
    this.ok({ type: "brickUp", number, boot });
  }
}

/** Deletes the volume, which can then be restored for `keepMs`. */
export function deletion(volume: string, keepMs = 0): Command {
  return { type: "deleteVolume", uuid: volume, keepMs, sessions: [] };
}

export function announcement(number: number, boot: number, flags: AnnouncementFlags = {}): Command {
  return {
    type: "announceBrick",
    number,
    ...facts(number, boot),
    incarnation: flags.incarnation ?? `start-${boot}`,
    cut: flags.cut ?? false,
    discarded: flags.discarded ?? false,
    hasSurvivor: flags.hasSurvivor ?? true,
  };
}

interface AnnouncementFlags {
  cut?: boolean;
  discarded?: boolean;
  incarnation?: string;
  hasSurvivor?: boolean;
}

export function facts(number: number, boot: number) {
  return {
    uuid: uuid(number),
    boot,
    incarnation: `start-${boot}`,
    peerAddress: `10.0.0.${number}:1`,
    portalAddress: `10.0.0.${number}:2`,
    apiAddress: `10.0.0.${number}:3`,
    domain: "",
    capacityBytes: 2 ** 30,
  };
}

export function uuid(number: number): string {
  return number.toString(16).padStart(32, "0");
}
