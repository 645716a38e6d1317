import assert from "node:assert/strict";
import { test } from "node:test";
import { type Pod, podObject } from "../../kubernetes/objects-io.ts";
import { movablePods } from "./pod-failover.ts";

/** A text among the volumes is the name of a claim. */
function pod(name: string, owner: string | null, ...volumes: (string | object)[]): Pod {
  const ownerReferences = owner === null ? [] : [{ kind: owner, uid: "", controller: true }];
  const sources = volumes.map((it) =>
    typeof it === "string" ? { persistentVolumeClaim: { claimName: it } } : it,
  );
  return podObject.parse({
    metadata: { name, namespace: "shop", uid: name, resourceVersion: "1", ownerReferences },
    spec: { containers: [], volumes: sources.map((source) => ({ name: "v", ...source })) },
    status: { phase: "Running" },
  });
}

function moved(...pods: Pod[]): string[] {
  const ours = ["shop/a", "shop/b", "shop/c", "shop/job-v"];
  return movablePods(pods, ours).map(({ metadata }) => metadata.name);
}

test("a pod moves only if it will be replaced, and all its shared volumes can be fenced", () => {
  assert.deepEqual(moved(pod("db", "StatefulSet", "a", { projected: {} })), ["db"]);
  assert.deepEqual(moved(pod("job", "Job", { ephemeral: {} })), ["job"]);
  for (const staying of [
    pod("stateless", "ReplicaSet", { emptyDir: {} }),
    pod("bare", null, "a"),
    pod("daemon", "DaemonSet", "a"),
    pod("other-driver", "StatefulSet", "a", "foreign"),
    pod("nfs", "StatefulSet", "a", { nfs: {} }),
  ]) {
    assert.deepEqual(moved(staying), []);
  }
});

test("pods that share claims move together or not at all", () => {
  const chain = [pod("one", "Job", "a", "b"), pod("two", "Job", "b"), pod("apart", "Job", "c")];
  assert.deepEqual(moved(...chain), ["one", "two", "apart"]);
  assert.deepEqual(moved(...chain, pod("bare", null, "a")), ["apart"]);
});
