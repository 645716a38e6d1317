import { rmSync } from "node:fs";
import { succeeds } from "../harness/wait-io.ts";
import type { Promised } from "./rounds.ts";
import { plainly, type Scenario, unharmed } from "./scenarios.ts";
import type { Stage } from "./stage-io.ts";

/** A brick loses its data directory, and a new one takes its place. */

const replaced: Promised = { ...unharmed, repair: true };

export const lossScenarios: readonly Scenario[] = [
  {
    name: "replace",
    about: "a brick is lost and replaced; then the last other holder dies",
    rounds: 2,
    promised: replaced,
    begin: plainly({}, async (stage) => {
      const gateway = await stage.gateway();
      const [lost, other] = stage.bricks.filter((number) => number !== gateway);
      return stage.round([gateway], async () => {
        await stage.progress(1_500);
        await lose(stage, lost!);
        await stage.replaceBrick(lost!, gateway);
        await stage.waitRepaired();
        // Kill the brick that had the second copy of the lost data, to prove that repair copied it.
        await stage.kill(other!);
        await stage.progress(1_000);
        await stage.verifyNow();
        await stage.startAgain(other!);
      });
    }),
  },
  {
    name: "drain-and-lose",
    about: "a brick drains while another is lost; a new one takes over the data",
    rounds: 2,
    // From the second round on, the lost brick is the gateway, so commands may have to be retried.
    promised: { ...replaced, refusals: "retryable" },
    begin: plainly({}, async (stage) => {
      const [lost, portal, leaving] = stage.bricks;
      return stage.round([portal!], async () => {
        await stage.progress(1_500);
        await stage.cluster.callApi("POST /v1/bricks/{number}/drain", { number: leaving! });
        await stage.progress();
        await lose(stage, lost!);
        await stage.replaceBrick(lost!, portal!);
        await remove(stage, leaving!, false);
        await stage.kill(leaving!);
        await stage.replaceBrick(leaving!, portal!);
        await stage.waitRepaired();
      });
    }),
  },
];

/** Kills the brick, deletes its data, and removes it from the cluster as lost. */
async function lose(stage: Stage, brick: number): Promise<void> {
  await stage.kill(brick);
  await stage.cluster.waitGone(brick);
  rmSync(stage.cluster.brickFolder(brick), { recursive: true, force: true });
  await stage.progress();
  await remove(stage, brick, true);
}

/** Removes the brick as soon as the cluster allows it. */
async function remove(stage: Stage, brick: number, isLost: boolean): Promise<void> {
  await stage.cluster.waitFor(`brick ${brick} removed`, () => {
    const reply = stage.cluster.callApi("POST /v1/bricks/{number}/remove", {
      number: brick,
      lost: isLost,
    });
    return succeeds(reply);
  });
}
