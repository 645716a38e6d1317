import { isReachable } from "../../../brick/cluster/cluster-state.ts";
import { parseAddress } from "../../../brick/rpc/address.ts";
import { problemSeverity } from "../../health/problem-codes.ts";
import { noQuorumText } from "../../health/quorum.ts";
import {
  askActivity,
  askHistory,
  type BrickActivity,
  type BrickHistory,
} from "../../node/activity.ts";
import type { BrickNode } from "../../node/brick-node.ts";
import { askAllStats } from "../../node/brick-stats.ts";
import { type Sums, slotCount, slotMs, tickMs } from "../../node/traffic.ts";
import { isLoopback } from "../../state/access.ts";
import type { AdminReply, ProblemSummary } from "../api.ts";
import type { History, Traffic } from "../resources/cluster-resources.ts";
import { timeOf } from "../resources/time-text.ts";
import {
  type AllStats,
  clusterStatus,
  eventSummaries,
  initiatorSummaries,
} from "./cluster-status.ts";
import { noQuorum } from "./faults.ts";
import type { Activity, ClusterView, ClusterWatch, Connected } from "./route.ts";

/** Reports of the bricks are asked for again after this time, however many people look. */
const gatherAgainMs = 1000;

interface Gathered {
  readonly stats: AllStats;
  /** Why the cluster has no leader; null: it has one. */
  readonly unled: ProblemSummary | null;
  readonly activity: Activity;
}

/** Shows the whole cluster as one brick sees it. */
export class NodeWatch implements ClusterWatch {
  readonly #node: BrickNode;
  #gathered: { readonly askedMs: number; readonly reports: Promise<Gathered> } | null = null;

  constructor(node: BrickNode) {
    this.#node = node;
  }

  async look(): Promise<AdminReply<ClusterView>> {
    if (!(await this.#node.control.refresh())) return noQuorum(this.#node);
    return { ok: true, value: await this.lookHere() };
  }

  async lookHere(): Promise<ClusterView> {
    const { stats, activity, unled } = await this.#gather();
    const { control } = this.#node;
    const status = clusterStatus(this.#node, stats);
    return {
      status:
        unled === null
          ? status
          : { ...status, dataIsSafe: false, problems: [unled, ...status.problems] },
      initiators: initiatorSummaries(control.state()),
      events: eventSummaries(control.events(), 0),
      activity,
    };
  }

  addresses(): string[] {
    return Object.values(this.#node.control.state().bricks)
      .filter((brick) => isReachable(brick))
      .map(({ apiAddress }) => {
        const scheme = isLoopback(parseAddress(apiAddress).host) ? "http" : "https";
        return `${scheme}://${apiAddress}`;
      });
  }

  hosts(): string[] {
    const bricks = Object.values(this.#node.control.state().bricks);
    const hosts = bricks
      .filter(({ status }) => status !== "removed")
      .map(({ apiAddress }) => parseAddress(apiAddress).host)
      .filter((host) => !isLoopback(host));
    return [...new Set(hosts)];
  }

  async history(uuid: string | null): Promise<History> {
    const { calls, control } = this.#node;
    const bricks = Object.values(control.state().bricks).filter(isReachable);
    const answers = await Promise.all(bricks.map(({ number }) => askHistory(calls, number, uuid)));
    return historyOf(answers.filter((answer) => answer !== null));
  }

  #gather(): Promise<Gathered> {
    const nowMs = this.#node.host.clock.nowMs();
    if (this.#gathered === null || nowMs - this.#gathered.askedMs >= gatherAgainMs) {
      this.#gathered = { askedMs: nowMs, reports: gather(this.#node) };
    }
    return this.#gathered.reports;
  }
}

async function gather(node: BrickNode): Promise<Gathered> {
  const { calls, control } = node;
  const state = control.state();
  const numbers = Object.values(state.bricks)
    .filter(isReachable)
    .map(({ number }) => number);
  const [stats, ...answers] = await Promise.all([
    askAllStats(calls, state),
    ...numbers.map(async (number) => [number, await askActivity(calls, number)] as const),
  ]);
  return { stats, activity: activityOf(answers), unled: await unledProblem(node) };
}

/** Without a lease this brick may be cut off, and what it knows may be old. */
async function unledProblem(node: BrickNode): Promise<ProblemSummary | null> {
  if (node.control.leaseValid(node.host.clock.nowMs())) return null;
  return {
    code: "no_leader",
    severity: problemSeverity.no_leader,
    subject: "cluster",
    what: `brick ${node.number} hears of no leader, so it serves nothing`,
    sinceMs: 0,
    doing: "no data is lost; service resumes by itself once enough bricks reach each other",
    advice: await noQuorumText(node),
    effects: [],
  };
}

/** A volume may have been served by two bricks in the last seconds, and then has both sums. */
function activityOf(answers: readonly (readonly [number, BrickActivity | null])[]): Activity {
  const sums = new Map<string, Sums>();
  const connected = new Map<string, Connected[]>();
  for (const [brick, answer] of answers) {
    for (const [volume, more] of answer?.traffic ?? []) {
      const known = sums.get(volume);
      sums.set(volume, known === undefined ? more : added(known, more));
    }
    for (const { name: host, alias, volumes } of answer?.hosts ?? []) {
      for (const volume of volumes) {
        const hosts = connected.get(volume) ?? [];
        hosts.push({ host, alias, brick });
        connected.set(volume, hosts);
      }
    }
  }
  const traffic = new Map([...sums].map(([volume, sum]) => [volume, trafficOf(sum)]));
  return { traffic, connected };
}

function added(one: Sums, other: Sums): Sums {
  return {
    readBytes: one.readBytes + other.readBytes,
    writeBytes: one.writeBytes + other.writeBytes,
    reads: one.reads + other.reads,
    writes: one.writes + other.writes,
    busyMs: one.busyMs + other.busyMs,
  };
}

function trafficOf({ readBytes, writeBytes, reads, writes, busyMs }: Sums): Traffic {
  const perSecond = (sum: number) => Math.round(sum / (tickMs / 1000));
  return {
    readBytesPerSecond: perSecond(readBytes),
    writeBytesPerSecond: perSecond(writeBytes),
    readsPerSecond: perSecond(reads),
    writesPerSecond: perSecond(writes),
    ...(reads + writes > 0 && { responseMs: meanMs(busyMs, reads + writes) }),
  };
}

/** The sum of what the bricks have measured, slot by slot. */
export function historyOf(answers: readonly BrickHistory[]): History {
  const newest = Math.max(0, ...answers.map(({ slot }) => slot));
  const sum = (pick: (answer: BrickHistory) => readonly number[]) =>
    Array.from({ length: slotCount }, (_, at) =>
      answers.reduce((total, answer) => {
        // The clocks of bricks differ a little, so their newest slots may, too.
        const there = at + newest - answer.slot;
        return total + (pick(answer)[there] ?? 0);
      }, 0),
    );
  const commands = sum((answer) => answer.commands);
  const perSecond = (bytes: number) => Math.round(bytes / (slotMs / 1000));
  return {
    until: timeOf((newest + 1) * slotMs),
    everySeconds: slotMs / 1000,
    readBytesPerSecond: sum((answer) => answer.readBytes).map(perSecond),
    writeBytesPerSecond: sum((answer) => answer.writeBytes).map(perSecond),
    responseMs: sum((answer) => answer.busyMs).map((busyMs, at) =>
      commands[at] === 0 ? 0 : meanMs(busyMs, commands[at]!),
    ),
  };
}

function meanMs(busyMs: number, commands: number): number {
  return Math.round((busyMs / commands) * 100) / 100;
}
