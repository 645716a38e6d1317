import fs from "node:fs";
import { join } from "node:path";
import { gptHead } from "../../brick/logical-unit/testing/disk-heads.ts";
import { MiB } from "../../brick/sizes.ts";
import type { RealCluster } from "./real-cluster-io.ts";

/**
 * Imports an image as the volume `out` into a cluster of one brick, and backs it up. Returns the
 * image, and for each command that writes a disk out, its arguments up to the destination.
 */
export async function waysOut(cluster: RealCluster, sizeBytes: number) {
  const at = (name: string) => join(cluster.folder, name);
  const bytes = Buffer.alloc(sizeBytes).fill("endisk", sizeBytes - 2 * MiB - 512, sizeBytes - MiB);
  bytes.set(gptHead({ endBytes: sizeBytes - MiB, diskBytes: sizeBytes }));
  const image = at("out.raw");
  fs.writeFileSync(image, bytes);
  await cluster.endisk("volume", "import", "out", image, "--copies", "1");
  const key = ["--recovery-file", at("recovery.txt")];
  fs.mkdirSync(at("away"));
  await cluster.endisk("repository", "create", "away", "--at", at("away"), ...key);
  const [digest] = /\b[0-9a-f]{64}\b/.exec(await cluster.endisk("backup", "create", "out"))!;
  // A rescue comes last, because it needs the brick stopped.
  const ways = {
    "volume export": ["volume", "export", "--data", cluster.data, "out"],
    "backup restore": ["backup", "restore", digest, ...key, "--to"],
    rescue: ["rescue", "out", "--data", cluster.data, "--to"],
  };
  return { image, ways };
}
