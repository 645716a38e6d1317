import { type ClusterState, volumeByUuid } from "../../../brick/cluster/cluster-state.ts";
import { flowIn } from "../../history/flows.ts";
import type { TrafficAnswer } from "../../history/history-messages.ts";
import { resolutions, type Span, timesOf } from "../../history/steps.ts";
import { addSums, addTo, loadOf, noSums, type Sums } from "../../history/traffic-meter.ts";
import type { Traffic } from "../resources/cluster-resources.ts";
import { timeOf } from "../resources/fields.ts";
import type { History, Top } from "../resources/traffic-resources.ts";

/** Adds up the traffic that the bricks have served. */

export interface TrafficAnswers {
  readonly byBrick: ReadonlyMap<number, TrafficAnswer>;
  readonly missingBricks: number[];
}

const hundredths = (value: number) => Math.round(value * 100) / 100;

export function trafficOf(sums: Sums, spanMs: number): Traffic {
  const { readBytes, writeBytes, reads, writes, busyMs } = sums;
  const seconds = spanMs / 1000;
  return {
    readBytesPerSecond: Math.round(readBytes / seconds),
    writeBytesPerSecond: Math.round(writeBytes / seconds),
    readsPerSecond: hundredths(reads / seconds),
    writesPerSecond: hundredths(writes / seconds),
    ...(reads + writes > 0 && { responseMs: hundredths(busyMs / (reads + writes)) }),
  };
}

export function historyView(answers: TrafficAnswers, span: Span, nowMs: number): History {
  const { stepMs } = resolutions[span.period];
  const { sinceMs, untilMs } = timesOf(span, nowMs);
  const all = [...answers.byBrick.values()];
  const sum = (list: "readBytes" | "writeBytes" | "commands" | "busyMs") =>
    Array.from({ length: span.stepCount }, (_, at) =>
      all.reduce((total, answer) => total + (answer[list][at] ?? 0), 0),
    );
  const perSecond = (total: number, at: number) =>
    total / (Math.min(stepMs, untilMs - sinceMs - at * stepMs) / 1000);
  const commands = sum("commands");
  return {
    since: timeOf(sinceMs),
    until: timeOf(untilMs),
    everySeconds: stepMs / 1000,
    readBytesPerSecond: sum("readBytes").map(perSecond).map(Math.round),
    writeBytesPerSecond: sum("writeBytes").map(perSecond).map(Math.round),
    commandsPerSecond: commands.map(perSecond).map(hundredths),
    responseMs: sum("busyMs").map((busyMs, at) => hundredths(busyMs / (commands[at] || 1))),
    missingBricks: answers.missingBricks,
  };
}

export const topOrders = {
  load: loadOf,
  iops: ({ reads, writes }) => reads + writes,
  throughput: ({ readBytes, writeBytes }) => readBytes + writeBytes,
  latency: ({ reads, writes, busyMs }) => busyMs / (reads + writes),
} satisfies Record<string, (sums: Sums) => number>;

interface TopFacts {
  readonly state: ClusterState;
  readonly sinceMs: number;
  readonly untilMs: number;
  readonly sort: keyof typeof topOrders;
  readonly aliases: ReadonlyMap<string, string | undefined>;
}

export function topView(answers: TrafficAnswers, facts: TopFacts): Top {
  const { state, sinceMs, untilMs, sort, aliases } = facts;
  const [total, unlisted] = [noSums(), noSums()];
  const [volumes, hosts] = [new Map<string, Sums>(), new Map<string, Sums>()];
  const bricks = new Map<number, Sums>();
  const volumesOfHosts = new Map<string, Map<string, Sums>>();
  const named = new Map<string, Omit<Top["volumes"][number], "traffic">>();
  for (const [brick, { flows = [] }] of answers.byBrick) {
    for (const [{ volume: uuid, host, ...then }, sums] of flows.map(flowIn)) {
      addSums(total, sums);
      addTo(bricks, brick, sums);
      if (uuid === "") {
        addSums(unlisted, sums);
        continue;
      }
      addTo(volumes, uuid, sums);
      addTo(hosts, host, sums);
      addTo(volumesOfHosts.getOrInsert(host, new Map()), uuid, sums);
      const now = volumeByUuid(state, uuid);
      const { name, project } = now ?? then;
      named.set(uuid, {
        name,
        uuid,
        project: project || undefined,
        deleted: now ? undefined : true,
      });
    }
  }
  const rates = (sums: Sums) => trafficOf(sums, untilMs - sinceMs);
  const sorted = <Key>(totals: ReadonlyMap<Key, Sums>) =>
    [...totals].sort(([, a], [, b]) => topOrders[sort](b) - topOrders[sort](a));
  return {
    since: timeOf(sinceMs),
    until: timeOf(untilMs),
    total: rates(total),
    ...(loadOf(unlisted) > 0 && { unlisted: rates(unlisted) }),
    volumes: sorted(volumes).map(([uuid, sums]) => ({ ...named.get(uuid)!, traffic: rates(sums) })),
    hosts: sorted(hosts).map(([host, sums]) => ({
      name: host || undefined,
      alias: aliases.get(host),
      volumes: sorted(volumesOfHosts.get(host)!).map(([uuid]) => named.get(uuid)!.name),
      traffic: rates(sums),
    })),
    bricks: sorted(bricks).map(([number, sums]) => ({ number, traffic: rates(sums) })),
    missingBricks: answers.missingBricks,
  };
}
