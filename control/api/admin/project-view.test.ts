import assert from "node:assert/strict";
import { test } from "node:test";
import { green, SnapshotScene } from "../../state/testing/snapshot-scene.ts";
import { deletion } from "../../state/testing/test-cluster.ts";
import type { Job, Problem } from "../resources/cluster-resources.ts";
import { StubNode } from "../testing/stub-node.ts";
import { jobsAt, problemsAt } from "./project-view.ts";

/** Project "lab" has the volume "red". The volume "green" is not its own. */
function lab() {
  const scene = new SnapshotScene();
  scene.ok({ type: "createProject", name: "lab" });
  scene.ok({ type: "moveVolume", name: "red", project: "lab" });
  return { ...new StubNode(scene.state), project: "lab" };
}

function problem(code: string, subject: string, text: string): Problem {
  const effects = [{ code: "backup_old", what: "secret" }];
  return { code, severity: "warning", subject, what: text, doing: text, advice: text, effects };
}

test("a project gets its own problems in full, the cluster's in general terms, and no others", () => {
  const shown = problemsAt(lab(), [
    problem("data_lost", "volume red", "red lost bytes"),
    problem("backup_failed", "volume red", "secret"),
    problem("data_lost", "volume green", "secret"),
    problem("backup_stuck", "repository secret", "secret"),
    problem("key_missing", "brick 1", "secret"),
    problem("key_missing", "brick 2", "secret"),
  ]);
  assert.deepEqual(
    shown.map(({ code, subject }) => `${code} ${subject}`),
    ["data_lost volume red", "backup_failed volume red", "key_missing cluster"],
  );
  assert.equal(shown[0]!.what, "red lost bytes");
  assert.doesNotMatch(JSON.stringify(shown), /secret/);
});

test("the loss of another project's deleted volume is not told to a volume of the same name", () => {
  const viewpoint = lab();
  viewpoint.cluster.ok(deletion(green, 1000));
  const { uuid } = viewpoint.cluster.state.volumes.red!;
  viewpoint.cluster.ok({ type: "renameVolume", uuid, name: "green", sessions: [] });
  const shown = problemsAt(viewpoint, [problem("data_lost", "volume green", "secret")]);
  assert.doesNotMatch(JSON.stringify(shown), /secret/);
});

test("a project sees the restores of its volumes, but no repository", () => {
  const job = (kind: Job["kind"], volume: string, what: string): Job => {
    return { kind, volume, what, state: "running", waitsFor: "secret" };
  };
  const jobs = [
    job("restore", "red", "ours"),
    job("restore", "green", "secret"),
    job("backup", "red", "secret"),
  ];
  const shown = jobsAt(lab(), jobs);
  assert.deepEqual(
    shown.map(({ what }) => what),
    ["ours"],
  );
  assert.doesNotMatch(JSON.stringify(shown), /secret/);
});
