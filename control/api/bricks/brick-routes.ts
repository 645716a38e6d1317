import { z } from "zod";
import { bricksMax } from "../../state/brick-commands.ts";
import { tokenValidMsMax } from "../../state/values.ts";
import { pageInput, pageOf } from "../admin/lists.ts";
import { answerFrom, route } from "../admin/route.ts";
import { type AdminReply, type BrickSummary, tokenValidMsDefault } from "../api.ts";
import { nothing } from "../cluster/cluster-routes.ts";
import { brickOf, bricksOf } from "../http/views.ts";
import { makeJoinToken } from "../join-token.ts";
import { brick, listOf } from "../resources/cluster-resources.ts";

const number = z.coerce
  .number()
  .int()
  .min(1, "must be at least 1")
  .max(65_535, "must be at most 65535");

export const brickRoutes = [
  route({
    method: "GET",
    path: "/v1/bricks",
    summary: "List the bricks",
    role: "viewer",
    commands: ["brick list"],
    input: z.object(pageInput),
    reply: listOf(brick),
    act: (context, input) =>
      answerFrom(context, ({ status }) => pageOf(bricksOf(status), (one) => one.number, input)),
  }),
  route({
    method: "GET",
    path: "/v1/bricks/{number}",
    summary: "Show a brick",
    role: "viewer",
    commands: ["brick show"],
    input: z.object({ number }),
    reply: brick,
    act: async ({ backend }, asked) => {
      const reply = await backend.brickShow(asked.number);
      return reply.ok ? { ok: true, value: brickOf(reply.value.brick) } : reply;
    },
  }),
  route({
    method: "POST",
    path: "/v1/bricks/{number}/drain",
    summary: "Move all data off a brick, so that it can be removed",
    role: "admin",
    commands: ["brick drain"],
    input: z.object({
      number,
      cancel: z
        .boolean()
        .default(false)
        .meta({ description: "stop this: the brick stays, and takes data again" }),
    }),
    reply: brick,
    act: async ({ backend }, asked) => shown(await backend.brickDrain(asked.number, asked.cancel)),
  }),
  route({
    method: "POST",
    path: "/v1/bricks/{number}/use",
    summary: "Let a spare brick take data now",
    role: "admin",
    commands: ["brick use"],
    input: z.object({ number }),
    reply: brick,
    act: async ({ backend }, asked) => shown(await backend.brickUse(asked.number)),
  }),
  route({
    method: "POST",
    path: "/v1/bricks/{number}/remove",
    summary: "Remove a brick that is drained or lost for good",
    role: "admin",
    commands: ["brick remove"],
    input: z.object({
      number,
      lost: z
        .boolean()
        .default(false)
        .meta({ description: "it will not come back: restore its copies from other bricks" }),
      acceptLoss: z
        .boolean()
        .default(false)
        .meta({ description: "with lost: even if no other brick has some of its data" }),
    }),
    reply: brick,
    act: async ({ backend }, { number: asked, lost, acceptLoss }) =>
      shown(await backend.brickRemove(asked, lost, acceptLoss)),
  }),
  route({
    method: "POST",
    path: "/v1/force-quorum",
    summary: "Let the bricks that still run go on, after most voters were lost for good",
    role: "admin",
    commands: ["force-quorum"],
    input: z.object({
      lost: z
        .array(z.int().min(1).max(65_535))
        .min(1)
        .max(bricksMax)
        .meta({ description: "all bricks that do not run: they will never come back" }),
      acceptLoss: z
        .boolean()
        .default(false)
        .meta({ description: "without it, the refusal says what would be at risk" }),
    }),
    reply: z.object({}),
    act: async ({ backend }, { lost, acceptLoss }) =>
      nothing(await backend.forceQuorum(lost, acceptLoss)),
  }),
  route({
    method: "POST",
    path: "/v1/join-tokens",
    summary: "Make a token with which one new brick can join; it is shown only here",
    role: "admin",
    commands: ["token"],
    input: z.object({
      minutes: z
        .int()
        .min(1)
        .max(tokenValidMsMax / 60_000)
        .default(tokenValidMsDefault / 60_000),
    }),
    reply: z.object({ token: z.string(), minutes: z.int() }),
    act: async ({ backend, random }, { minutes }) => {
      const made = await makeJoinToken(backend, minutes * 60_000, random);
      return made.ok ? { ok: true, value: { token: made.value.token, minutes } } : made;
    },
  }),
];

function shown(reply: AdminReply<BrickSummary>) {
  return reply.ok ? ({ ok: true, value: brickOf(reply.value) } as const) : reply;
}
