import { RealCluster } from "../../harness/real-cluster-io.ts";
import { killTools } from "../../harness/run-tool-io.ts";
import { clusterOptions, clusterTarget } from "../targets/cluster-target.ts";
import { runJob } from "./measure.ts";
import type { BuildReply, BuildRequest, BuildSetup } from "./paired-run.ts";

/** The child process that runs one of two compared builds. It starts a cluster and runs jobs. */

let side: BuildSetup | null = null;
let cluster: RealCluster | null = null;

async function begin(given: BuildSetup): Promise<void> {
  side = given;
  const { program, plan } = given;
  cluster = new RealCluster({ ...clusterOptions(plan), ...(program !== null && { program }) });
  await cluster.start();
}

async function answer(request: BuildRequest): Promise<BuildReply> {
  try {
    if ("job" in request) {
      return { measured: await runJob(side!, clusterTarget(cluster!, side!.plan), request.job) };
    }
    await begin(request.side);
    return { ready: true };
  } catch (error) {
    return { failed: String(error) };
  }
}

let last: Promise<void> = Promise.resolve();
process.on("message", (request: BuildRequest) => {
  last = answer(request).then((reply) => {
    if (process.connected) process.send!(reply);
  });
});
// The parent disconnects when it is done or has died. Ctrl-C reaches both processes, but this one
// still has to remove its cluster.
process.on("SIGINT", () => {});
process.on("disconnect", async () => {
  killTools();
  await last;
  await cluster?.dispose();
});
