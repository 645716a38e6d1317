import type { Live } from "../../api/resources/cluster-resources.ts";
import type { SpaceReport } from "../../api/resources/space-resources.ts";

/** Made-up shares of the sample volumes' space. */
export function sampleSpace({ volumes }: Live): SpaceReport {
  const spaces = Object.values(volumes)
    .toSorted((a, b) => b.usedBytes - a.usedBytes)
    .map(({ name, uuid, usedBytes, copies }, at) => {
      const held = {
        dataBytes: usedBytes * copies,
        historyBytes: Math.round(usedBytes / (at + 4)),
      };
      return { name, uuid, ...held, sharedBytes: 0, snapshots: 12 };
    });
  const dataBytes = spaces.reduce((sum, it) => sum + it.dataBytes, 0);
  const historyBytes = spaces.reduce((sum, it) => sum + it.historyBytes, 0);
  const overheadBytes = Math.round(dataBytes / 585);
  const none = { sharedBytes: 0, deletedBytes: 0, unreclaimedBytes: 0, savedBytes: 0 };
  const parts = { dataBytes, historyBytes, overheadBytes, ...none };
  const cluster = { usedBytes: dataBytes + historyBytes + overheadBytes, parts };
  return { count: "current", cluster, volumes: spaces };
}
