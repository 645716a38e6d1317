import assert from "node:assert/strict";
import type { BrickNumber } from "../../../brick/sizes.ts";
import type { AdminReply } from "../../../control/api/api.ts";
import type { Api } from "../../../control/api/client/api-call.ts";
import type { Problem, Status } from "../../../control/api/resources/cluster-resources.ts";
import type { ClusterScene } from "../rules/testing/cluster-scene.ts";
import { apiAt } from "./sim-api.ts";

/** Helpers that call the API of a simulated cluster. */

/** Runs the simulation until the brick replies. */
export function call<T>(
  scene: ClusterScene,
  brick: BrickNumber,
  ask: (api: Api) => Promise<AdminReply<T>>,
): Promise<AdminReply<T>> {
  return scene.cluster.world.complete(ask(apiAt(scene.node(brick))), 120_000);
}

/** Like `call`, but asserts success and returns the value. */
export async function must<T>(
  scene: ClusterScene,
  brick: BrickNumber,
  ask: (api: Api) => Promise<AdminReply<T>>,
): Promise<T> {
  const reply = await call(scene, brick, ask);
  assert.ok(reply.ok, reply.ok ? "" : reply.fault.message);
  return reply.value;
}

export function statusAt(scene: ClusterScene, brick: BrickNumber): Promise<Status> {
  return must(scene, brick, (api) => api("GET /v1/status"));
}

export async function healthAt(scene: ClusterScene, brick: BrickNumber) {
  return (await statusAt(scene, brick)).health;
}

/** The problems with severity warning or critical. */
export async function problemsAt(scene: ClusterScene, brick: BrickNumber): Promise<Problem[]> {
  const { problems } = await healthAt(scene, brick);
  return problems.filter(({ severity }) => severity !== "info");
}

/** Waits until the brick's warnings have exactly these codes, and returns them. */
export async function untilProblems(
  scene: ClusterScene,
  brick: BrickNumber,
  codes: readonly string[],
  withinMs = 60_000,
): Promise<Problem[]> {
  const { clock } = scene.cluster.world;
  for (const endMs = clock.nowMs + withinMs; ; await scene.run(1000)) {
    const reply = await call(scene, brick, (api) => api("GET /v1/status"));
    const found = reply.ok
      ? reply.value.health.problems.filter(({ severity }) => severity !== "info")
      : null;
    if (found?.map(({ code }) => code).join() === codes.join()) return found;
    assert.ok(clock.nowMs < endMs, `not [${codes}], but ${JSON.stringify(found ?? reply)}`);
  }
}

/** The texts of the events of one kind, oldest first. */
export function eventTexts(scene: ClusterScene, kind: string): string[] {
  const { records } = scene.cluster.anyNode()!.control.events();
  return records.filter((record) => record.kind === kind).map(({ text }) => text);
}
