import type { Sums } from "../../../../control/history/traffic-meter.ts";
import type { DiskReport } from "../../../../control/node/disk-report.ts";
import type { DiskHealth } from "../../disk-health/health-file-io.ts";
import type { StatusFigures } from "./status-metrics.ts";

/** What one scrape has gathered. */
export interface Figures {
  readonly build: string;
  readonly status: StatusFigures;
  /** The volumes that this brick serves, or has served lately. */
  readonly traffic: readonly (Sums & { readonly name: string })[];
  readonly diskHealth: DiskHealth | null;
}

type Samples = (figures: Figures) => { labels: Record<string, string>; value: number }[];

const ofProblems: Samples = ({ status }) =>
  [...Map.groupBy(status.problems, ({ code, severity }) => `${code} ${severity}`).values()].map(
    (same) => ({
      labels: { code: same[0]!.code, severity: same[0]!.severity },
      value: same.length,
    }),
  );

const ofVolumes =
  (field: "sizeBytes" | "usedBytes" | "otherClassBytes"): Samples =>
  ({ status }) =>
    status.volumes.flatMap((volume) => sample({ volume: volume.name }, volume[field]));

const ofClasses =
  (field: "capacityBytes" | "usedBytes" | "freeBytes"): Samples =>
  ({ status }) =>
    (status.classes ?? []).flatMap((it) =>
      sample({ class: it.deviceClass ?? "unknown" }, it[field]),
    );

const ofTraffic =
  (pick: (sums: Sums) => number): Samples =>
  ({ traffic }) =>
    traffic.flatMap((sums) => sample({ volume: sums.name }, pick(sums)));

const ofDisks =
  (pick: (disk: DiskReport) => number | undefined): Samples =>
  ({ diskHealth }) =>
    (diskHealth?.disks ?? []).flatMap((disk) => sample({ device: disk.device }, pick(disk)));

function sample(labels: Record<string, string>, value: number | undefined) {
  return value === undefined ? [] : [{ labels, value }];
}

/** The metrics by build, problem, volume and disk. What is not known has no sample. */
export const labelledMetricTable: Readonly<Record<string, readonly [help: string, Samples]>> = {
  endisk_build_info: ["Always 1; names the running build", ({ build }) => sample({ build }, 1)],
  endisk_problem: ["Problems that `endisk status` shows, at the leader", ofProblems],
  endisk_full_in_seconds: [
    "Forecast of the time until the cluster is full, at the leader; absent without growth",
    ({ status: { forecast } }) => sample({}, forecast && forecast.fullInDays * 86_400),
  ],
  endisk_volume_size_bytes: ["Size of a volume, at the leader", ofVolumes("sizeBytes")],
  endisk_volume_used_bytes: ["Written part of a volume, at the leader", ofVolumes("usedBytes")],
  endisk_volume_other_class_bytes: [
    "Copies of a volume outside its device class, at the leader",
    ofVolumes("otherClassBytes"),
  ],
  endisk_class_capacity_bytes: [
    "Capacity of a device class, at the leader",
    ofClasses("capacityBytes"),
  ],
  endisk_class_used_bytes: ["Used space of a device class, at the leader", ofClasses("usedBytes")],
  endisk_class_free_bytes: ["Free space of a device class, at the leader", ofClasses("freeBytes")],
  endisk_volume_read_bytes_total: ["Bytes read from a volume", ofTraffic((of) => of.readBytes)],
  endisk_volume_written_bytes_total: [
    "Bytes written to a volume",
    ofTraffic((of) => of.writeBytes),
  ],
  endisk_volume_reads_total: ["Reads of a volume", ofTraffic((of) => of.reads)],
  endisk_volume_writes_total: ["Writes, unmaps and copies", ofTraffic((of) => of.writes)],
  endisk_volume_busy_seconds_total: [
    "Sum of a volume's latencies",
    ofTraffic((of) => of.busyMs / 1000),
  ],
  endisk_disk_failing: [
    "1 if SMART says that a disk is failing, 0 if it is well",
    ofDisks(({ health }) => (health === "unknown" ? undefined : Number(health === "failing"))),
  ],
  endisk_disk_wear_ratio: [
    "Share of its rated endurance that an SSD has used",
    ofDisks(({ wearPercent }) => wearPercent && wearPercent / 100),
  ],
  endisk_disk_checked_seconds: [
    "When the disks were last checked, in seconds since 1970",
    ({ diskHealth }) => sample({}, diskHealth ? diskHealth.checkedMs / 1000 : undefined),
  ],
};
