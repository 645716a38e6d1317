import type { SpaceParts, SpaceReport } from "./space-resources.ts";

/** The words of the space report, for the command line and the dashboard alike. */

const partNames: Readonly<Record<keyof SpaceParts, string>> = {
  dataBytes: "own data of volumes",
  historyBytes: "history: snapshots and journals",
  sharedBytes: "shared by clones, counted once",
  deletedBytes: "deleted volumes",
  overheadBytes: "headers",
  unreclaimedBytes: "not reclaimed yet",
  savedBytes: "deduplicated, or copies missing",
};

export const countTexts: Readonly<Record<SpaceReport["count"], string>> = {
  current: "",
  earlier: "These are the figures of the last count. A new one is under way.",
  incomplete: "Some data have not been counted yet, so the figures of volumes may be wrong.",
};

/** The parts that are not 0, with the sign that they have in the sum. */
export function partsShown(parts: SpaceParts): { name: string; bytes: number }[] {
  return (Object.keys(partNames) as (keyof SpaceParts)[])
    .filter((key) => parts[key] > 0)
    .map((key) => ({
      name: partNames[key],
      bytes: key === "savedBytes" ? -parts[key] : parts[key],
    }));
}
