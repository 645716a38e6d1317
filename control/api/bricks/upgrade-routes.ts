import { z } from "zod";
import { brickOf, isReachable } from "../../../brick/cluster/cluster-state.ts";
import { domainsOf } from "../../../brick/cluster/placement/failure-domain.ts";
import { pauseFor } from "../../../brick/platform/pause.ts";
import { levelRefusal } from "../../../brick/rpc/feature-level.ts";
import { avoidableObstacles, pausingVolumes, stopObstacles } from "../../health/bricks/stopping.ts";
import { askRestart } from "../../node/installed-build.ts";
import { bricksBelowLevel } from "../../state/bricks/levels.ts";
import { bricksText } from "../../state/counted-text.ts";
import { areComparable, divergedBricks } from "../../state/state-hash.ts";
import type { Admin } from "../admin/admin.ts";
import { Refusal } from "../admin/refusal.ts";
import { route } from "../admin/route.ts";
import type { AllStats } from "../admin/views.ts";
import { about, brickNumber, count } from "../resources/fields.ts";

/** The steps of a rolling upgrade or restart. Each may be repeated, so neither needs any state. */

const allowPause = about(z.boolean().default(false), "even if too few machines are left to serve");
const restarting = z.object({
  bricks: about(z.array(brickNumber), "the bricks that restart now"),
  pausing: about(z.array(z.string()), "the volumes with one copy, which may pause meanwhile"),
});

export const upgradeRoutes = {
  "POST /v1/bricks/{number}/upgrade": route({
    summary: "Restart those bricks of a brick's machine that do not run the build installed there",
    role: "admin",
    commands: ["upgrade"],
    input: z.object({ number: brickNumber, allowPause }),
    reply: restarting,
    act: upgradeMachine,
  }),
  "POST /v1/bricks/{number}/restart": route({
    summary: "Restart a brick, if all volumes with several copies stay served meanwhile",
    role: "admin",
    commands: ["brick restart"],
    input: z.object({
      number: brickNumber,
      boot: about(count.optional(), "only if this is still its boot: the call is safe to repeat"),
      allowPause,
    }),
    reply: restarting,
    act: restartBrick,
  }),
  "POST /v1/upgrade/finish": route({
    summary: "Raise the feature level to the newest; older builds cannot run after that",
    role: "admin",
    commands: ["upgrade"],
    input: z.object({}),
    reply: z.object({ level: z.int(), levelBefore: z.int() }),
    act: finishUpgrade,
  }),
};

interface RestartRequest {
  readonly number: number;
  readonly boot?: number | undefined;
  readonly allowPause: boolean;
}

async function upgradeMachine(admin: Admin, { number, allowPause }: RestartRequest) {
  await freshBrick(admin, number);
  const stats = await admin.stats();
  const [, machineOf] = domainsOf(admin.state).levels;
  const isThere = (other: number) => machineOf(other) === machineOf(number);
  // Without its report, a brick would pass for one that needs no restart.
  const silent = Object.values(admin.state.bricks)
    .filter((brick) => brick.number === number || (isReachable(brick) && isThere(brick.number)))
    .flatMap((brick) => (stats.has(brick.number) ? [] : brick.number));
  if (silent.length > 0) throw new Refusal("unavailable", `no answer from ${bricksText(silent)}`);
  const bricks = bricksToRestart(stats).filter(isThere);
  if (bricks.length === 0) return { bricks, pausing: [] };
  return restartIfSafe(admin, stats, bricks, allowPause);
}

async function restartBrick(admin: Admin, { number, boot, allowPause }: RestartRequest) {
  await freshBrick(admin, number);
  const stats = await admin.stats();
  const { boot: bootNow } = await freshBrick(admin, number);
  if (bootNow > (boot ?? bootNow)) return { bricks: [], pausing: [] };
  const report = stats.get(number);
  if (report === undefined) throw new Refusal("unavailable", `no answer from brick ${number}`);
  if (!report.isRestartable && report.installed === undefined) {
    const why =
      "neither the Debian package nor `endisk up` runs it, so nothing would start it again";
    throw new Refusal("conflict", `cannot restart brick ${number}: ${why}`);
  }
  return restartIfSafe(admin, stats, [number], allowPause);
}

async function freshBrick(admin: Admin, number: number) {
  const brick = brickOf(await admin.fresh(), number);
  if (brick === undefined) throw new Refusal("not_found", `there is no brick ${number}`);
  return brick;
}

/** The bricks are on one machine, and come back with the build that is installed there. */
async function restartIfSafe(admin: Admin, stats: AllStats, bricks: number[], allowPause: boolean) {
  const { state } = admin;
  const named = bricksText(bricks);
  const { installed } = stats.get(bricks[0]!)!;
  const unfit = installed && levelRefusal(state.level, installed.levels);
  if (unfit) throw new Refusal("conflict", `${named} cannot run ${installed.build}: ${unfit}`);
  const facts = { state, stats };
  const avoidable = avoidableObstacles(facts, bricks);
  const obstacles = allowPause ? avoidable : stopObstacles(facts, bricks);
  if (obstacles.length > 0) {
    const how =
      avoidable.length > 0
        ? "the cluster must recover first"
        : "if hosts may wait meanwhile, add --allow-pause";
    throw new Refusal("unavailable", `${named} cannot stop: ${obstacles.join("; ")}; ${how}`);
  }
  const answers = await Promise.all(bricks.map((brick) => askRestart(admin.node.calls, brick)));
  if (answers.includes(false)) throw new Refusal("unavailable", `no answer from ${named}`);
  return { bricks, pausing: pausingVolumes(facts, bricks) };
}

async function finishUpgrade(admin: Admin) {
  const { level: levelBefore } = await admin.fresh();
  const stats = await statsToCompare(admin);
  const due = bricksToRestart(stats);
  if (due.length > 0) {
    const why = `${bricksText(due)} must first restart into the installed build`;
    throw new Refusal("conflict", `${why}: run \`endisk upgrade\``);
  }
  if (!areComparable(stats)) {
    throw new Refusal("unavailable", "the bricks have not compared their states yet; try again");
  }
  const diverged = divergedBricks(stats);
  if (diverged.length > 0) {
    const why = `the cluster state of ${bricksText(diverged)} differs from that of others`;
    throw new Refusal("conflict", `${why}, so the way back must stay open: see \`endisk status\``);
  }
  const level = Math.max(levelBefore, ...[...stats.values()].map(({ levels }) => levels.newest));
  const behind = bricksBelowLevel(admin.state, stats, level);
  if (level > levelBefore && behind.length > 0) {
    const why = `feature level ${level} needs ${bricksText(behind)} to run a build that knows it`;
    throw new Refusal("conflict", `${why}: upgrade what is older, and start what is down`);
  }
  for (let expect = levelBefore; expect < level; expect += 1) {
    await admin.change({ type: "raiseLevel", expect });
  }
  return { level, levelBefore };
}

const compareMsMax = 3000;
const comparePauseMs = 100;

/** The bricks of a busy cluster may be too many entries apart, so they are asked several times. */
async function statsToCompare(admin: Admin): Promise<AllStats> {
  const { clock } = admin.node.platform;
  const untilMs = clock.nowMs() + compareMsMax;
  for (;;) {
    const stats = await admin.stats();
    if (areComparable(stats) || clock.nowMs() >= untilMs) return stats;
    await pauseFor(clock, comparePauseMs);
  }
}

function bricksToRestart(stats: AllStats): number[] {
  return [...stats]
    .filter(([, { build, installed }]) => installed !== undefined && installed.build !== build)
    .map(([number]) => number)
    .sort((first, second) => first - second);
}
