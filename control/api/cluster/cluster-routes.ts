import { z } from "zod";
import { rebalanceModes } from "../../../brick/cluster/cluster-state.ts";
import { pageInput, pageOf } from "../admin/lists.ts";
import { answerFrom, route } from "../admin/route.ts";
import type { AdminReply } from "../api.ts";
import { eventOf, liveOf, overviewOf } from "../http/views.ts";
import { event, history, listOf, live, overview } from "../resources/cluster-resources.ts";

export const clusterRoutes = [
  route({
    method: "GET",
    path: "/v1/overview",
    summary: "How the cluster is: health, space, traffic, long jobs, newest events",
    role: "viewer",
    commands: ["status"],
    input: z.object({}),
    reply: overview,
    // It answers even while the cluster has no leader, which is when people look.
    act: async ({ watch, brick, build }) => {
      const view = await watch.lookHere();
      return { ok: true, value: overviewOf(view, { brick, build }) };
    },
  }),
  route({
    method: "GET",
    path: "/v1/live",
    summary:
      "The cluster as it is now, and every 2 s what has changed, as a JSON merge patch (RFC 7396)",
    role: "viewer",
    commands: [],
    input: z.object({}),
    reply: live,
    isStream: true,
    act: async ({ watch, ...from }) => ({ ok: true, value: liveOf(await watch.lookHere(), from) }),
  }),
  route({
    method: "GET",
    path: "/v1/history",
    summary: "Traffic of all volumes in the last 15 minutes",
    role: "viewer",
    commands: [],
    input: z.object({}),
    reply: history,
    act: async ({ watch }) => ({ ok: true, value: await watch.history(null) }),
  }),
  route({
    method: "GET",
    path: "/v1/events",
    summary: "What has happened in the cluster, oldest first",
    role: "viewer",
    commands: ["events"],
    input: z.object({
      ...pageInput,
      internal: z.stringbool().default(false).meta({ description: "show internal events, too" }),
    }),
    reply: listOf(event),
    act: (context, input) =>
      answerFrom(context, ({ events }) => {
        const shown = events.map(eventOf).filter(({ internal }) => input.internal || !internal);
        return pageOf(shown, ({ sequence }) => sequence, input);
      }),
  }),
  route({
    method: "POST",
    path: "/v1/rebalance",
    summary: "Choose when data moves to new bricks",
    role: "admin",
    commands: ["rebalance"],
    input: z.object({ mode: z.enum(rebalanceModes) }),
    reply: z.object({}),
    act: async ({ backend }, { mode }) => nothing(await backend.rebalance(mode)),
  }),
];

/** Replies are JSON objects, also if there is nothing to tell. */
export function nothing(reply: AdminReply<null>): AdminReply<Record<string, never>> {
  return reply.ok ? { ok: true, value: {} } : reply;
}
