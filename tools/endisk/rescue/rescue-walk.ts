import type { StoppedGrain } from "../../../brick/rescue/merged-shard.ts";
import {
  grainsToRunEnd,
  type Loss,
  type StoppedVolume,
} from "../../../brick/rescue/stopped-volume.ts";
import { grainBytes, sectorBytes } from "../../../brick/sizes.ts";

/** The number of grains that are read concurrently. */
const inFlightMax = 16;

/** A range of a volume that cannot be recovered. */
export interface MissingRange {
  readonly offsetBytes: number;
  lengthBytes: number;
  readonly loss: Loss;
}

/** The result so far of scanning a volume for recoverable data. */
export interface Findings {
  /** The bytes found. Ranges that were never written, or were unmapped, do not count. */
  foundBytes: number;
  /** The unrecoverable ranges by offset. Adjacent ones with the same cause are merged. */
  readonly missing: MissingRange[];
}

type Visit = (grain: StoppedGrain) => Promise<ReturnType<StoppedVolume["look"]>>;

/** Visits every grain that has data, or may have had some, in order. */
export async function walkVolume(
  volume: StoppedVolume,
  visit: Visit,
  findings: Findings = { foundBytes: 0, missing: [] },
): Promise<Findings> {
  const endGrain = volume.grainCount;
  for (let first = 0; first < endGrain;) {
    const count = grainsToRunEnd(first, endGrain);
    const grains = volume.lookup(first, count);
    for (let at = 0; at < grains.length; at += inFlightMax) {
      const group = grains.slice(at, at + inFlightMax);
      const found = await Promise.all(group.map(visit));
      for (const [nth, runs] of found.entries()) {
        for (const { firstSector, sectorCount, loss } of runs) {
          const offsetBytes = group[nth]!.grain * grainBytes + firstSector * sectorBytes;
          const lengthBytes = sectorCount * sectorBytes;
          if (loss === null) findings.foundBytes += lengthBytes;
          else addMissing(findings, offsetBytes, lengthBytes, loss);
        }
      }
    }
    first += count;
  }
  return findings;
}

function addMissing(
  { missing }: Findings,
  offsetBytes: number,
  lengthBytes: number,
  loss: Loss,
): void {
  const last = missing.at(-1);
  if (last?.loss === loss && last.offsetBytes + last.lengthBytes === offsetBytes) {
    last.lengthBytes += lengthBytes;
  } else missing.push({ offsetBytes, lengthBytes, loss });
}
