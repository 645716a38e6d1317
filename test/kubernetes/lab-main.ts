import { parseArgs } from "node:util";
import { Cluster } from "./cluster-io.ts";

/** `npm run dev -- kubernetes-lab [--workers N] [--no-chart]` keeps the tests' cluster running. */

const { values } = parseArgs({
  allowNegative: true,
  options: { workers: { type: "string", default: "2" }, chart: { type: "boolean", default: true } },
});
if (!/^[0-6]$/.test(values.workers)) throw new Error(`--workers ${values.workers}: give 0 to 6`);

const cluster = await Cluster.start(Number(values.workers));
for (const signal of ["SIGINT", "SIGTERM"]) {
  process.once(signal, () => cluster.close().then(() => process.exit()));
}
process.on("SIGUSR2", () => {
  const loaded = "The new image is loaded. Delete the pods that are to use it.";
  cluster.reloadImage().then(() => console.log(loaded), console.error);
});
if (values.chart) await cluster.helm("install");

console.log(`The cluster runs until Ctrl-C. Its network is reached only by these programs:

  export PATH=${cluster.plane.binFolder}:$PATH KUBECONFIG=${cluster.plane.kubeconfig}
  kubectl get pods --all-namespaces
  helm list --all-namespaces
  storage-1 'tail /var/log/kubelet.log'    # each node has a program of its name
  kill -USR2 ${process.pid}    # builds the image anew, and loads it into all nodes`);
