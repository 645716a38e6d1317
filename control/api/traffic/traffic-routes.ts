import { z } from "zod";
import { isReachable } from "../../../brick/cluster/cluster-state.ts";
import { type TrafficQuery, trafficHistoryMessage } from "../../history/history-messages.ts";
import {
  dayMs,
  lastSpan,
  type Period,
  resolutions,
  type Span,
  spanOver,
  timesOf,
} from "../../history/steps.ts";
import { tickMs } from "../../history/traffic-meter.ts";
import { volumeName } from "../../state/values.ts";
import type { Admin } from "../admin/admin.ts";
import { Refusal } from "../admin/refusal.ts";
import { route } from "../admin/route.ts";
import { historyView, type TrafficAnswers, topOrders, topView } from "../admin/traffic-views.ts";
import { timeField } from "../read-time.ts";
import { about, timeOf } from "../resources/fields.ts";
import { history, period, top } from "../resources/traffic-resources.ts";

async function askBricks(admin: Admin, query: TrafficQuery): Promise<TrafficAnswers> {
  const { node, project, state } = admin;
  const bricks = Object.values(state.bricks).filter(
    ({ status, witness }) => status !== "removed" && !witness,
  );
  const answers = await Promise.all(
    bricks.filter(isReachable).map(async ({ number }) => {
      const answer = await node.calls.request(number, trafficHistoryMessage, { ...query, project });
      return answer?.flows === undefined ? [] : [[number, answer] as const];
    }),
  );
  const byBrick = new Map(answers.flat());
  const missingBricks = bricks.map(({ number }) => number).filter((it) => !byBrick.has(it));
  return { byBrick, missingBricks };
}

async function showHistory(admin: Admin, volume: string | null, period: Period) {
  const nowMs = admin.wallMs();
  const span = lastSpan(period, nowMs);
  return historyView(await askBricks(admin, { volume, span }), span, nowMs);
}

function keptSpan(sinceMs: number, untilMs: number, nowMs: number): Span {
  const refusal = (why: string) => new Refusal("invalid", `cannot show the traffic: ${why}`);
  if (sinceMs >= nowMs) throw refusal(`${timeOf(sinceMs)} lies in the future`);
  if (sinceMs >= untilMs) throw refusal("`since` must lie before `until`");
  const span = spanOver(sinceMs, untilMs, nowMs);
  if (span !== null) return span;
  const { stepMs, keptCount } = resolutions.month;
  throw refusal(`the history goes back ${(stepMs * keptCount) / dayMs} days`);
}

const topInput = z.object({
  since: about(timeField.optional(), "widened to whole steps; absent: the last 2 seconds"),
  until: about(timeField.optional(), "absent: now"),
  volume: about(volumeName.optional(), "only the traffic of this volume"),
  sort: about(
    z.enum(Object.keys(topOrders) as (keyof typeof topOrders)[]).default("load"),
    "the load counts each command, and each 64 KiB, as one",
  ),
});

async function showTop(admin: Admin, { since, until, volume, sort }: z.output<typeof topInput>) {
  const uuid = volume === undefined ? null : (await admin.freshVolume(volume)).uuid;
  const nowMs = admin.wallMs();
  const span = since && keptSpan(since.ms, until?.ms ?? nowMs, nowMs);
  const [answers, { connected }] = await Promise.all([
    askBricks(admin, { volume: uuid, span, wantsFlows: true }),
    admin.deps.watch.activity(),
  ]);
  const { state, project } = admin;
  const sessions = Object.values(state.volumes).flatMap((it) => connected.get(it.uuid) ?? []);
  const aliases = new Map(sessions.map(({ host, alias }) => [host, alias]));
  const times = span ? timesOf(span, nowMs) : { sinceMs: nowMs - tickMs, untilMs: nowMs };
  const view = topView(answers, { state, sort, aliases, ...times });
  return project === undefined ? view : { ...view, bricks: [] };
}

export const trafficRoutes = {
  "GET /v1/top": route({
    summary: "Show the traffic by volume, host and brick, now or in the past",
    role: "viewer",
    forProjects: true,
    commands: ["top"],
    input: topInput,
    needs: { until: "since" },
    reply: top,
    act: showTop,
  }),
  "GET /v1/history": route({
    summary: "Show the traffic of all volumes in the last hour, day or month",
    role: "viewer",
    forProjects: true,
    input: z.object({ period }),
    reply: history,
    act: (admin, { period }) => showHistory(admin, null, period),
  }),
  "GET /v1/volumes/{name}/history": route({
    summary: "Show the traffic of a volume in the last hour, day or month",
    role: "viewer",
    forProjects: true,
    input: z.object({ name: volumeName, period }),
    reply: history,
    act: async (admin, { name, period }) =>
      showHistory(admin, (await admin.freshVolume(name)).uuid, period),
  }),
};
