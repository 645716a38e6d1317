import assert from "node:assert/strict";
import type { BrickNumber } from "../../../brick/sizes.ts";
import type { SimCluster } from "../sim-cluster.ts";

/** Flips a bit in each brick's copy of the chunk that begins with the text. */
export async function rot(
  cluster: SimCluster,
  text: string | Buffer,
  bricks: readonly BrickNumber[],
) {
  for (const brick of bricks) cluster.node(brick).store.checkpoint();
  await cluster.run(1000);
  for (const brick of bricks) flipBit(cluster, text, brick);
}

export function flipBit(
  { world }: Pick<SimCluster, "world">,
  text: string | Buffer,
  brick: BrickNumber,
): void {
  const { disk } = world.machine(brick);
  for (const path of disk.paths().filter((name) => name.startsWith("log/"))) {
    const file = disk.file(path)!;
    const atBytes = file.read(0, file.sizeBytes).indexOf(text);
    if (atBytes < 0) continue;
    file.flipBit((atBytes + 100) * 8);
    return;
  }
  assert.fail(`brick ${brick} has no copy of "${text}"`);
}
