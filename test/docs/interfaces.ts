import { LatencyHistogram } from "../../brick/metrics/latency-histogram.ts";
import { StageTimes } from "../../brick/metrics/stage-times.ts";
import { newLinkCounts } from "../../brick/mirror/mirror-report.ts";
import { sampleMirrors } from "../../control/dashboard/testing/sample-mirrors.ts";
import { metricsText } from "../../tools/endisk/server/metrics/metrics.ts";

/** Lists END's metrics as users see them, to generate and test the reference docs. */

/** END's own metrics in a scrape of `/metrics`, by name. */
export async function scrapedMetrics() {
  const quotas = { provisionedBytesMax: 1, volumesMax: 1, snapshotsMax: 1 };
  const space = { usedBytes: 1, quotaBytes: 1, contributedBytes: 1 };
  const text = await metricsText(1, {
    values: () => ({}),
    commands: () => [{ opcode: "READ(10)", status: "GOOD", count: 1 }],
    latencies: new Map([["read", new LatencyHistogram()]]),
    stages: new StageTimes({ nowMs: () => 0 }),
    backupStatuses: () => [{ volume: "disk0", repository: "usb", lastGoodMs: 1, sentBytes: 1 }],
    projects: () => [
      { name: "lab", provisionedBytes: 1, volumes: 1, snapshots: 1, ...quotas, ...space },
    ],
    status: async () => ({
      problems: [{ code: "brick_down", severity: "warning" }],
      forecast: { growthBytesPerDay: 1, fullInDays: 1 },
      volumes: [{ name: "disk0", sizeBytes: 1, usedBytes: 1 }],
    }),
    traffic: () => [{ name: "disk0", readBytes: 1, writeBytes: 1, reads: 1, writes: 1, busyMs: 1 }],
    diskHealth: () => ({
      checkedMs: 1,
      disks: [{ device: "/dev/sda", model: "", health: "ok", why: "", wearPercent: 1 }],
    }),
    mirrors: () => [{ ...sampleMirrors[1]!, counts: newLinkCounts() }],
  })({ withNames: true });
  return [...text.matchAll(/^# HELP (endisk_\w+) (.*)\n# TYPE \w+ (\w+)\n(.*)/gm)]
    .map(([, name, help, type, sample]) => {
      const labels = sample!.match(/\b(?!brick=|le=)\w+(?==")/g) ?? [];
      return { name: name!, help: help!, type: type!, labels };
    })
    .sort((first, second) => (first.name < second.name ? -1 : 1));
}
