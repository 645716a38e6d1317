import type { Promised, Round } from "./rounds.ts";
import type { Stage, StageOptions } from "./stage-io.ts";

/** A failure to inject into a cluster, and the guarantees that hold for its initiators. */
export interface Scenario {
  name: string;
  /** A one-line description for `--list` and the progress output. */
  about: string;
  /** How many times the failure is injected by default. */
  rounds: number;
  /** True if the scenario can run only once per cluster. */
  once?: true;
  promised: Promised;
  /** Prepares disks or networks for the cluster. Throws if this machine lacks a prerequisite. */
  begin(): Promise<Setting>;
}

export interface Setting {
  options: StageOptions;
  /** Runs before any brick starts. */
  prepare?(stage: Stage): Promise<void>;
  round: OneRound;
  /** Removes what `begin` has made. */
  end(): Promise<void>;
}

export type OneRound = (stage: Stage, round: number) => Promise<Round>;

/** The longest allowed pause after a brick is killed. A silent brick takes longer to detect. */
export const killPauseMsMax = 5_000;
const silentPauseMsMax = 10_000;

export const unharmed: Promised = {
  pauseMsMax: killPauseMsMax,
  refusals: "none",
  disconnects: false,
  repair: false,
};
/** The portal's brick fails: connections break, and commands may be answered with BUSY. */
export const portalHit: Promised = { ...unharmed, refusals: "retryable", disconnects: true };
export const forwarderHit: Promised = { ...unharmed, refusals: "retryable" };
export const silent: Promised = { ...unharmed, pauseMsMax: silentPauseMsMax };
/** The gateway is silent. Its commands in flight are retried, as another brick may take over. */
export const silentGateway: Promised = { ...silent, refusals: "retryable" };
export const silentPortal: Promised = { ...silentGateway, disconnects: true };
export const nobodyLeft: Promised = {
  pauseMsMax: null,
  refusals: "retryable",
  disconnects: true,
  repair: false,
};

/** A scenario that needs no special disks or networks: it uses loopback and a temporary folder. */
export function plainly(options: Partial<StageOptions>, round: OneRound): Scenario["begin"] {
  return async () => ({
    options: { bricks: 3, copies: 2, ...options },
    round,
    end: async () => {},
  });
}

/** The other bricks, starting with a different one in each round. */
export function inTurn(stage: Stage, round: number, without: readonly number[]): number[] {
  const others = stage.bricks.filter((number) => !without.includes(number));
  return others.map((_, at) => others[(at + round) % others.length]!);
}

/** Thrown if this machine cannot run the scenario. The message is one sentence. */
export class CannotRun extends Error {
  override readonly name = "CannotRun";
}
