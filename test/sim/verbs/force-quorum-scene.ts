import type { BrickNumber } from "../../../brick/sizes.ts";
import type { SimClusterOptions } from "../sim-cluster.ts";
import { type Crash, Steps } from "./verb-crash.ts";
import { type Told, VerbScene } from "./verb-scene.ts";

/**
 * `endisk force-quorum` begins where no other command can: without a quorum. So it has its own
 * scene, which the power is cut in as for the others (verb-crash.ts).
 */

export interface Outage {
  readonly name: string;
  readonly cluster: Partial<SimClusterOptions>;
  readonly lost: readonly BrickNumber[];
}

/** The survivors have all data in each of them. */
export const outages: readonly Outage[] = [
  { name: "one of two", cluster: { bricks: 2 }, lost: [1] },
  { name: "one of three", cluster: { bricks: 3, copies: 3 }, lost: [1, 3] },
  { name: "two of five", cluster: { bricks: 5, copies: 4 }, lost: [1, 2, 3] },
];

/** A cluster that has lost these bricks under load. The operator asks the last survivor. */
export async function afterOutage({ cluster: options, lost }: Outage, seed: number) {
  const scene = await VerbScene.begin(seed, options);
  const { cluster, load } = scene;
  load.begin(scene.gateway);
  await cluster.world.runFor(1000);
  for (const brick of lost) cluster.dismiss(brick);
  scene.subject = cluster.bricks[0]!;
  scene.asked = cluster.bricks.at(-1)!;
  await load.end();
  return scene;
}

export function force(scene: VerbScene, lost: readonly BrickNumber[], acceptLoss = true) {
  return scene.ask((api) => api("POST /v1/force-quorum", { lost: [...lost], acceptLoss }));
}

/** Cuts the power before that step of the command; returns what is wrong then, and the steps. */
export async function forceWithCrash(outage: Outage, seed: number, crash: Crash | null) {
  const scene = await afterOutage(outage, seed);
  const { cluster, load } = scene;
  const { lost } = outage;
  const isForced = () =>
    [...cluster.nodes.values()].some((node) => node.control.members().expelled);
  // Until then the command has only asked questions.
  const first = scene.asking((api) => api("POST /v1/force-quorum", { lost: [...lost], acceptLoss: true }));
  let steps: Steps | undefined;
  cluster.world.onLog = (_brick, line) => {
    if (line.startsWith("the quorum is forced")) steps ??= new Steps(scene, crash);
  };
  const told: Told = await cluster.world.complete(first, 120_000);
  await cluster.world.runFor(1000);
  steps?.end();
  const counted = steps?.of("all") ?? 0;
  await scene.until(() => cluster.bricks.every((brick) => cluster.nodes.has(brick)));
  const wrong = async () => {
    if (told?.ok && !isForced()) return "it was answered, but is not done";
    const again = await force(scene, lost);
    if (!again?.ok) return `asked again it says ${JSON.stringify(again)}`;
    const kept = await load.check(scene.asked, () => "kept");
    if (kept !== null) return kept;
    await load.fill(scene.asked, "disk0");
    return load.check(scene.subject, () => "kept");
  };
  const found = await wrong();
  return { steps: counted, wrong: found && `${found}; the step was ${steps?.cut}` };
}
