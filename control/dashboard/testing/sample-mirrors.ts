import type { Mirror } from "../../api/resources/mirror-resources.ts";

/** Sample mirrors: a secondary that lags, a protected primary, and one in its first copy. */

const gib = 1024 ** 3;
const link = { bytesPerSecond: 14e6, queuedBytes: 700_000, lossShare: 0.002, blocksUnrepaired: 0 };
const asynchronous = {
  mode: "async",
  everySeconds: 300,
  rpoSeconds: 660,
  bytesPerSecondMax: 0,
} as const;

function mirrorOf(name: string, volumes: string[], more: Partial<Mirror>): Mirror {
  return {
    ...{ id: name, name, site: "oslo", role: "primary", term: 1, state: "ok", pending: false },
    settings: asynchronous,
    volumes: volumes.map((name) => ({ name, remoteSync: false, copied: true })),
    connected: true,
    atRisk: "",
    ...more,
  };
}

export const sampleMirrors: readonly Mirror[] = [
  mirrorOf("billing", ["billing-data", "billing-log"], {
    ...{ role: "secondary", state: "behind", connected: false, lagSeconds: 2520 },
    atRisk: "the writes of the last 42 min",
  }),
  mirrorOf("db", ["postgres-main"], {
    settings: {
      ...{ mode: "network-sync", timeoutSeconds: 10, strict: false, rpoSeconds: 60 },
      ...{ bytesPerSecondMax: 20e6, fec: { dataPackets: 8, repairPackets: 3 } },
    },
    ...{ protected: true, lagSeconds: 0.05, atRisk: "almost no answered write", link },
  }),
  mirrorOf("files", ["media", "web-projects"], {
    state: "first copy",
    atRisk: "everything, until the first copy is complete",
    resync: { doneBytes: 30 * gib, totalBytes: 120 * gib, bytesPerSecond: 40e6, leftSeconds: 2400 },
    link: { ...link, bytesPerSecond: 40e6 },
  }),
];
