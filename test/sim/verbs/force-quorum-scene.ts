import type { BrickNumber } from "../../../brick/sizes.ts";
import type { SimClusterOptions } from "../sim-cluster.ts";
import { type Crash, Steps } from "./verb-crash.ts";
import { type Told, VerbScene } from "./verb-scene.ts";

/**
 * Power cuts during `endisk force-quorum`, as verb-crash.ts does for other commands. It needs its
 * own setup, because it is the only command that starts without a quorum.
 */

export interface Outage {
  readonly name: string;
  readonly cluster: SimClusterOptions;
  readonly lost: readonly BrickNumber[];
}

/** In each outage, the surviving bricks together still have all data. */
export const outages: readonly Outage[] = [
  { name: "one of two", cluster: { bricks: 2 }, lost: [1] },
  { name: "one of three", cluster: { bricks: 3, copies: 3 }, lost: [1, 3] },
  { name: "two of five", cluster: { bricks: 5, copies: 4 }, lost: [1, 2, 3] },
];

/** Starts a cluster and kills the `lost` bricks under load. Requests go to the last survivor. */
async function afterOutage({ cluster: options, lost }: Outage, seed: number) {
  const scene = await VerbScene.begin(seed, options);
  const { cluster, load } = scene;
  load.begin(scene.gateway);
  await cluster.run(1000);
  for (const brick of lost) cluster.dismiss(brick);
  scene.subject = cluster.bricks[0]!;
  scene.asked = cluster.bricks.at(-1)!;
  await load.end();
  return scene;
}

function force(scene: VerbScene, lost: readonly BrickNumber[], acceptLoss = true) {
  return scene.ask((api) => api("POST /v1/force-quorum", { lost: [...lost], acceptLoss }));
}

/** Cuts the power at `crash`. Returns the number of steps, and a violation or null. */
export async function forceWithCrash(outage: Outage, seed: number, crash: Crash | null) {
  const scene = await afterOutage(outage, seed);
  const { cluster, load } = scene;
  const { lost } = outage;
  const isForced = () =>
    [...cluster.nodes.values()].some((node) => node.control.members().expelled);
  // Crash points are counted from the log line below: before it, the command changes nothing.
  const first = scene.asking((api) =>
    api("POST /v1/force-quorum", { lost: [...lost], acceptLoss: true }),
  );
  let steps: Steps | undefined;
  cluster.world.onLog = (_brick, line) => {
    if (line.startsWith("the quorum is forced")) steps ??= new Steps(scene, crash);
  };
  const told: Told = await cluster.world.complete(first, 120_000);
  await cluster.run(1000);
  steps?.end();
  const counted = steps?.of("all") ?? 0;
  await scene.cluster.until(() => cluster.bricks.every((brick) => cluster.nodes.has(brick)));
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
