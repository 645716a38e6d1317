import assert from "node:assert/strict";
import { Prng } from "../../../brick/host/prng.ts";
import type { BrickNumber } from "../../../brick/sizes.ts";
import { NodeBackend } from "../../../control/api/admin/admin-backend.ts";
import type { AdminReply, ClusterStatus, ProblemSummary } from "../../../control/api/api.ts";
import { healthOf } from "../../../control/api/http/health-view.ts";
import type { ClusterScene } from "../rules/testing/cluster-scene.ts";

/** Asks a simulated cluster as an operator does. */

const prng = new Prng(44);

/** Runs the simulated time that the call takes. */
export function call<T>(
  scene: ClusterScene,
  brick: BrickNumber,
  ask: (backend: NodeBackend) => Promise<AdminReply<T>>,
): Promise<AdminReply<T>> {
  const backend = new NodeBackend(scene.node(brick), (bytes) => prng.fill(Buffer.alloc(bytes)));
  return scene.cluster.world.complete(ask(backend), 120_000);
}

/** The same for a call that must succeed. */
export async function must<T>(
  scene: ClusterScene,
  brick: BrickNumber,
  ask: (backend: NodeBackend) => Promise<AdminReply<T>>,
): Promise<T> {
  const reply = await call(scene, brick, ask);
  assert.ok(reply.ok, reply.ok ? "" : reply.fault.message);
  return reply.value;
}

export function statusAt(scene: ClusterScene, brick: BrickNumber): Promise<ClusterStatus> {
  return must(scene, brick, (backend) => backend.status());
}

/** The top of the dashboard's overview. */
export async function healthAt(scene: ClusterScene, brick: BrickNumber) {
  return healthOf(await statusAt(scene, brick));
}

/** Warnings and worse. */
export async function problemsAt(
  scene: ClusterScene,
  brick: BrickNumber,
): Promise<ProblemSummary[]> {
  const { problems } = await statusAt(scene, brick);
  return problems.filter(({ severity }) => severity !== "info");
}

/** Waits until the brick's warnings have exactly these codes, and returns them. */
export async function untilProblems(
  scene: ClusterScene,
  brick: BrickNumber,
  codes: readonly string[],
  withinMs = 60_000,
): Promise<ProblemSummary[]> {
  const { clock } = scene.cluster.world;
  for (const endMs = clock.nowMs + withinMs; ; await scene.run(1000)) {
    const reply = await call(scene, brick, (backend) => backend.status());
    const found = reply.ok ? reply.value.problems.filter((one) => one.severity !== "info") : null;
    if (found?.map(({ code }) => code).join() === codes.join()) return found;
    assert.ok(clock.nowMs < endMs, `not [${codes}], but ${JSON.stringify(found ?? reply)}`);
  }
}

/** The texts of the events of one kind, oldest first. */
export function eventTexts(scene: ClusterScene, kind: string): string[] {
  const { records } = scene.cluster.anyNode()!.control.events();
  return records.filter((record) => record.kind === kind).map(({ text }) => text);
}
