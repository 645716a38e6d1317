import { repeat } from "../../kubernetes/repeat.ts";
import type { BrickOptions, RunningBrick } from "../command-line/brick-options.ts";
import { bootstrapInKubernetes } from "./kubernetes-bootstrap-io.ts";
import { NodeKeeper } from "./node-keeper-io.ts";
import { SecretKeeper } from "./secret-keeper-io.ts";

/** What `endisk brick --kubernetes` does before and after the brick starts. */

const roundEveryMs = 5000;

export async function startInPod(
  options: BrickOptions,
  release: string,
  start: (options: BrickOptions) => Promise<RunningBrick>,
): Promise<RunningBrick> {
  const brick = await start(await bootstrapInKubernetes(options, release));
  const secrets = new SecretKeeper(options, release, brick);
  const nodes = new NodeKeeper(options, release, brick);
  const steps = {
    "the Secrets cannot be kept up to date": () => secrets.check(),
    "this brick cannot publish its address": () => nodes.publishAddress(),
    "drains and deleted nodes cannot be followed": async () => {
      if (secrets.isOwnCluster) await nodes.followNodes();
    },
  };
  for (const [failure, step] of Object.entries(steps)) {
    void repeat(roundEveryMs, step, (fault) => options.log(`${failure}: ${fault}`, "warn"));
  }
  return brick;
}
