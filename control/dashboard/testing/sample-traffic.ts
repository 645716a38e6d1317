import type { Live, Traffic } from "../../api/resources/cluster-resources.ts";
import { type History, period, type Top } from "../../api/resources/traffic-resources.ts";
import { lastSpan, resolutions, timesOf } from "../../history/steps.ts";
import { sampleNowMs } from "./sample-cluster.ts";

/** A traffic history of sine waves around the given rates. */
export function sampleHistory(traffic: Traffic, asked: string | null): History {
  const span = lastSpan(period.parse(asked ?? undefined), sampleNowMs);
  const { sinceMs, untilMs } = timesOf(span, sampleNowMs);
  const wave = (level: number, shift: number) =>
    Array.from({ length: span.stepCount }, (_, at) => {
      const swing = Math.sin(at / 7 + shift) + Math.sin(at / 3.1 + 2 * shift) / 2;
      return level * (1 + (swing / 2) * Math.sin((span.stepCount - 1 - at) / 31));
    });
  return {
    since: new Date(sinceMs).toISOString(),
    until: new Date(untilMs).toISOString(),
    everySeconds: resolutions[span.period].stepMs / 1000,
    readBytesPerSecond: wave(traffic.readBytesPerSecond, 1),
    writeBytesPerSecond: wave(traffic.writeBytesPerSecond, 2),
    commandsPerSecond: wave(traffic.readsPerSecond + traffic.writesPerSecond, 1.5),
    responseMs: wave(traffic.responseMs ?? 0, 3),
    missingBricks: [],
  };
}

/** At any time, the first host of each volume causes all of its present traffic. */
export function sampleTop({ at, overview, volumes }: Live, query: URLSearchParams): Top {
  const busy = Object.values(volumes)
    .filter(({ name, traffic }) => traffic.responseMs && name === (query.get("volume") ?? name))
    .sort((a, b) => b.traffic.readBytesPerSecond - a.traffic.readBytesPerSecond);
  return {
    since: query.get("since") ?? at,
    until: query.get("until") ?? at,
    total: overview.traffic,
    volumes: busy.map(({ name, uuid, traffic }) => ({ name, uuid, traffic })),
    hosts: busy.map(({ name, connected, traffic }) => {
      return { name: connected[0]?.host, volumes: [name], traffic };
    }),
    bricks: [{ number: overview.brick, traffic: overview.traffic }],
    missingBricks: [],
  };
}
