import assert from "node:assert/strict";
import type { BrickNumber } from "../../../brick/sizes.ts";
import type { Problem, Status } from "../../../control/api/resources/cluster-resources.ts";
import type { SimCluster } from "../sim-cluster.ts";

/** What the bricks of a simulated cluster report. */

export function statusAt(cluster: SimCluster, brick = cluster.anyNode()!.number): Promise<Status> {
  return cluster.at(brick).api("GET /v1/status");
}

export async function healthAt(cluster: SimCluster, brick?: BrickNumber) {
  return (await statusAt(cluster, brick)).health;
}

/** The problems with severity warning or critical. */
export async function problemsAt(cluster: SimCluster, brick: BrickNumber): Promise<Problem[]> {
  const { problems } = await healthAt(cluster, brick);
  return problems.filter(({ severity }) => severity !== "info");
}

/** Waits until the brick's warnings have exactly these codes, and returns them. */
export async function untilProblems(
  cluster: SimCluster,
  brick: BrickNumber,
  codes: readonly string[],
  withinMs = 60_000,
): Promise<Problem[]> {
  const { clock } = cluster.world;
  for (const endMs = clock.nowMs + withinMs; ; await cluster.run(1000)) {
    const reply = await cluster.at(brick).ask("GET /v1/status");
    const found = reply.ok
      ? reply.value.health.problems.filter(({ severity }) => severity !== "info")
      : null;
    if (found?.map(({ code }) => code).join() === codes.join()) return found;
    assert.ok(clock.nowMs < endMs, `not [${codes}], but ${JSON.stringify(found ?? reply)}`);
  }
}

/** The texts of the events of one kind, oldest first. */
export function eventTexts(cluster: SimCluster, kind: string): string[] {
  const { records } = cluster.anyNode()!.control.events();
  return records.filter((record) => record.kind === kind).map(({ text }) => text);
}
