import { z } from "zod";
import { projectName } from "../../state/values.ts";
import { about, brickNumber, bytes, count, problems } from "./fields.ts";

export const projectField = about(projectName.optional(), "the project that it belongs to");

const quota = about(count.optional(), "the quota; absent: there is none");

export const project = z
  .object({
    name: z.string(),
    provisionedBytes: about(bytes, "the sum of its volumes' sizes"),
    provisionedBytesMax: quota,
    volumes: about(count, "its volumes, without deleted ones"),
    volumesMax: quota,
    snapshots: about(count, "its snapshots; a schedule counts as all that it may keep"),
    snapshotsMax: quota,
    copiesMax: about(count.optional(), "the copies that it may give a volume, if none has as many"),
    sharePercent: about(count.optional(), "its part of what others leave of a limit; absent: 25"),
    lockSecondsMax: about(count.optional(), "how far ahead it may lock; absent: it may not"),
    usedBytes: about(bytes, "its data and their past, all copies counted; it lags by minutes"),
    usedBytesMax: about(bytes.optional(), "the part of quotaBytes that is not earned"),
    quotaBytes: about(bytes.optional(), "the quota of usedBytes; absent: there is none"),
    iopsMax: about(count.optional(), "its limit on IOPS"),
    bytesPerSecondMax: about(bytes.optional(), "the part of its bandwidth that is not earned"),
    bandwidthBytesPerSecond: about(bytes.optional(), "its limit on bandwidth"),
    bricks: about(z.array(brickNumber).readonly().optional(), "the bricks that it contributes"),
    contributedBytes: about(bytes, "their capacity while they are up, as an average over 30 days"),
    credit: about(z.number().optional(), "the share of contributedBytes that it earns as quota"),
    bytesPerSecondPerTiB: about(bytes.optional(), "the bandwidth that each contributed TiB earns"),
    problems,
  })
  .meta({ id: "Project" });
export type Project = z.infer<typeof project>;
