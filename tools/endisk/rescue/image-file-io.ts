import type { SectorRun, StoppedVolume } from "../../../brick/rescue/stopped-volume.ts";
import { grainBytes, sectorBytes } from "../../../brick/sizes.ts";
import { type RawTarget, writeZeros } from "../transfer/raw-target-io.ts";
import { type Findings, walkVolume } from "./rescue-walk.ts";

/** Writes the volume in order, with zeros for missing data. `findings` is updated meanwhile. */
export async function writeVolume(
  volume: StoppedVolume,
  target: RawTarget,
  findings: Findings,
): Promise<void> {
  let endBytes = 0;
  const write = async (grain: number, runs: readonly SectorRun[]) => {
    for (const { firstSector, content } of runs) {
      if (typeof content === "string") continue;
      const offsetBytes = grain * grainBytes + firstSector * sectorBytes;
      await writeZeros(target, endBytes, offsetBytes);
      await target.write(offsetBytes, content);
      endBytes = offsetBytes + content.length;
    }
    return runs.map(({ firstSector, sectorCount, content }) => {
      return { firstSector, sectorCount, loss: typeof content === "string" ? content : null };
    });
  };
  // Several grains are read at once, and each is written after the one before it.
  let last: ReturnType<typeof write> = Promise.resolve([]);
  const copy = (grain: Parameters<StoppedVolume["read"]>[0]) => {
    last = Promise.all([volume.read(grain), last]).then(([runs]) => write(grain.grain, runs));
    return last;
  };
  await walkVolume(volume, copy, findings);
  await writeZeros(target, endBytes, volume.sizeBytes);
}
