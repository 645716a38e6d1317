import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import type { MirrorMode } from "../../../brick/cluster/records/mirrors.ts";
import { SnapshotReader } from "../../../brick/volume/snapshot/snapshot-reader.ts";
import { pause } from "../engine/scene.ts";
import { MirrorScene, small } from "./testing/mirror-scene.ts";

/** Long enough for the acknowledgement of all that was sent before. */
const stepMs = 300;

/**
 * Repeats `work` on new mirrors. The connection breaks during the first use of a snapshot at either
 * site, next time during the second, and so on, until `work` ends without a cut.
 */
async function cutEachStep(
  t: TestContext,
  mode: MirrorMode,
  work: (scene: MirrorScene) => Promise<void>,
): Promise<void> {
  let scene: MirrorScene;
  const steps = ["confirm", "look", "read"] as const;
  const cutSteps = new Set<string>();
  let stepsLeft = 0;
  for (const step of steps) {
    const original = SnapshotReader.prototype[step];
    t.mock.method(SnapshotReader.prototype, step, async function (this: unknown, ...args: never[]) {
      stepsLeft -= 1;
      if (stepsLeft === 0) {
        await pause(scene.bern, stepMs);
        cutSteps.add(step);
        scene.resetConnections();
        await pause(scene.bern, stepMs);
      }
      return Reflect.apply(original, this, args);
    });
  }
  for (let cutAt = 1; stepsLeft <= 0; cutAt += 1) {
    scene = await MirrorScene.begin(mode, {}, small);
    stepsLeft = cutAt;
    await work(scene);
  }
  assert.deepEqual([...cutSteps].sort(), steps);
}

async function catchUp(scene: MirrorScene): Promise<void> {
  scene.dials.isCut = true;
  scene.resetConnections();
  await scene.good("write", 0);
  scene.dials.isCut = false;
  await scene.untilInSync();
  await scene.checkEqual();
}

test("an async cycle leaves nothing out, whichever of its steps is cut", (t) =>
  cutEachStep(t, "async", catchUp));

test("a catch-up after a timeout leaves nothing out, whichever of its steps is cut", (t) =>
  cutEachStep(t, "remote-sync", catchUp));

test("a planned failover loses nothing, whichever of its steps is cut", (t) =>
  cutEachStep(t, "async", async (scene) => {
    await scene.good("write", 0);
    await scene.failOver(scene.oslo, false);
  }));
