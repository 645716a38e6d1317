import { z } from "zod";
import { brickOf } from "../../../brick/cluster/cluster-state.ts";
import { domainsOf } from "../../../brick/cluster/placement/failure-domain.ts";
import { pausingVolumes, stopObstacles } from "../../health/bricks/stopping.ts";
import { jobsOf } from "../../health/jobs.ts";
import { forcedQuorumRisks, forceQuorum } from "../../node/force-quorum.ts";
import { limits } from "../../state/limits/limits.ts";
import { joinTokenUses } from "../../state/values.ts";
import type { Admin } from "../admin/admin.ts";
import { brickViews, healthInput } from "../admin/cluster-status.ts";
import { pageInput, pageOf } from "../admin/lists.ts";
import { Refusal, unwrap } from "../admin/refusal.ts";
import { route } from "../admin/route.ts";
import { brickView } from "../admin/views.ts";
import { joinTokenText, tokenHash, tokenSecret } from "../join-token.ts";
import { type Brick, brick } from "../resources/cluster-resources.ts";
import { about, listOf, brickNumber as number, tokenMinutes } from "../resources/fields.ts";
import { drainBrick, removeBrick } from "./brick-removal.ts";

const flag = (description: string) => about(z.boolean().default(false), description);

export const brickRoutes = {
  "GET /v1/bricks": route({
    summary: "List the bricks",
    role: "viewer",
    commands: ["brick list"],
    input: z.object(pageInput),
    reply: listOf(brick),
    act: async (admin, input) => {
      await admin.fresh();
      const reports = { node: admin.node, stats: await admin.stats() };
      const bricks = brickViews(reports, jobsOf(healthInput(reports)));
      return pageOf(bricks, ({ number }) => number, input);
    },
  }),
  "GET /v1/bricks/{number}": route({
    summary: "Show a brick",
    role: "viewer",
    commands: ["brick show"],
    input: z.object({ number }),
    reply: brick,
    act: (admin, { number }) => showBrick(admin, number),
  }),
  "GET /v1/bricks/{number}/can-stop": route({
    summary: "Say whether redundant volumes stay served if a brick stops now",
    role: "viewer",
    commands: ["brick can-stop"],
    input: z.object({ number, machine: flag("together with all other bricks of its machine") }),
    reply: z.object({
      canStop: z.boolean(),
      bricks: about(z.array(number), "the bricks that would stop"),
      reasons: about(z.array(z.string()), "why not"),
      pausing: about(z.array(z.string()), "the volumes with one copy, which may pause anyway"),
    }),
    act: async (admin, { number, machine }) => {
      await admin.fresh();
      const stats = await admin.stats();
      const { state } = admin;
      const present = Object.values(state.bricks).filter(({ status }) => status !== "removed");
      if (!present.some((brick) => brick.number === number)) {
        throw new Refusal("not_found", `there is no brick ${number}`);
      }
      const [, machineOf] = domainsOf(state).levels;
      const bricks = present
        .map((brick) => brick.number)
        .filter((other) => (machine ? machineOf(other) === machineOf(number) : other === number));
      const reasons = stopObstacles({ state, stats }, bricks);
      const pausing = pausingVolumes({ state, stats }, bricks);
      return { canStop: reasons.length === 0, bricks, reasons, pausing };
    },
  }),
  "POST /v1/bricks/{number}/drain": route({
    summary: "Move all data off a brick, so that it can be removed",
    role: "admin",
    commands: ["brick drain"],
    input: z.object({ number, cancel: flag("stop the drain: the brick takes data again") }),
    reply: brick,
    act: async (admin, { number, cancel }) => {
      if (cancel) await admin.submit({ type: "drainBrick", number, drain: false });
      else await drainBrick(admin, number);
      return showBrick(admin, number);
    },
  }),
  "POST /v1/bricks/{number}/use": route({
    summary: "Let a spare brick take data now",
    role: "admin",
    commands: ["brick use"],
    input: z.object({ number }),
    reply: brick,
    act: async (admin, { number }) => {
      await admin.submit({ type: "useSpare", number });
      return showBrick(admin, number);
    },
  }),
  "POST /v1/bricks/{number}/remove": route({
    summary: "Remove a brick that is drained or lost for good",
    role: "admin",
    commands: ["brick remove"],
    input: z.object({
      number,
      lost: flag("it will not come back: rebuild its copies from other bricks"),
      acceptLoss: flag("with lost: even if no other brick has some of its data"),
    }),
    needs: { acceptLoss: "lost" },
    reply: brick,
    act: async (admin, input) => {
      await removeBrick(admin, input);
      return showBrick(admin, input.number);
    },
  }),
  "POST /v1/force-quorum": route({
    summary: "Let the bricks that still run go on, after most voters were lost for good",
    role: "admin",
    commands: ["force-quorum"],
    input: z.object({
      lost: about(
        z.array(number).min(1).max(limits.bricks.max),
        "all bricks that will never come back",
      ),
      acceptLoss: flag("without it, the refusal says what would be at risk"),
    }),
    reply: z.object({ lost: z.array(number) }),
    act: async ({ node }, input) => {
      const lost = [...new Set(input.lost)];
      unwrap(await forceQuorum(node, { ...input, lost }));
      return { lost };
    },
    foresee: async ({ node }, input) =>
      unwrap(await forcedQuorumRisks(node, { ...input, lost: [...new Set(input.lost)] })),
  }),
  "POST /v1/join-tokens": route({
    summary: "Make a token with which new bricks can join; only this reply has it",
    role: "admin",
    commands: ["join-token"],
    input: z.object({
      minutes: tokenMinutes,
      uses: about(joinTokenUses.optional(), "how many bricks it admits (default: 1)"),
    }),
    reply: z.object({ token: z.string(), minutes: z.int() }),
    act: async (admin, { minutes, uses }) => {
      const id = admin.deps.random(8);
      const secret = tokenSecret(admin.clusterSecret, id.toString("hex"));
      const nowMs = admin.wallMs();
      const { maker, expiresMs } = admin.madeByCaller(nowMs + minutes * 60_000);
      const lifeMs = Math.max(0, Math.round(expiresMs - nowMs));
      const token = { id: id.toString("hex"), hash: tokenHash(secret), lifeMs, uses, maker };
      await admin.submit({ type: "addJoinToken", ...token });
      return { token: joinTokenText(id, secret), minutes: Math.floor(lifeMs / 60_000) };
    },
  }),
};

async function showBrick(admin: Admin, number: number): Promise<Brick> {
  const brick = brickOf(await admin.fresh(), number);
  if (brick === undefined) throw new Refusal("not_found", `there is no brick ${number}`);
  const { node } = admin;
  const stats = await admin.stats();
  return brickView(node, brick, stats.get(number), jobsOf(healthInput({ node, stats })));
}
