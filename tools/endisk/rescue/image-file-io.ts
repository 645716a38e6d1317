import { rmSync } from "node:fs";
import fs from "node:fs/promises";
import type { StoppedVolume } from "../../../brick/rescue/stopped-volume.ts";
import { grainBytes, sectorBytes } from "../../../brick/sizes.ts";
import { writeAll } from "../data-folder/write-all-io.ts";
import { type Findings, walkVolume } from "./rescue-walk.ts";

/**
 * Writes the volume to a new sparse file, with holes for zeros and missing data. `findings` is
 * updated during the copy.
 */
export async function writeImage(
  volume: StoppedVolume,
  path: string,
  findings: Findings,
): Promise<void> {
  const file = await fs.open(path, "wx", 0o600);
  // Remove an incomplete image on exit, so that nobody mistakes it for a complete one.
  const removePart = () => rmSync(path, { force: true });
  process.on("exit", removePart);
  try {
    await file.truncate(volume.sizeBytes);
    const copy = async (grain: Parameters<StoppedVolume["read"]>[0]) => {
      const runs = await volume.read(grain);
      for (const { firstSector, content } of runs) {
        if (typeof content === "string") continue;
        const offsetBytes = grain.grain * grainBytes + firstSector * sectorBytes;
        await writeAll(file, content, offsetBytes);
      }
      return runs.map(({ firstSector, sectorCount, content }) => {
        return { firstSector, sectorCount, loss: typeof content === "string" ? content : null };
      });
    };
    await walkVolume(volume, copy, findings);
    await file.sync();
    process.off("exit", removePart);
  } finally {
    await file.close();
  }
}
