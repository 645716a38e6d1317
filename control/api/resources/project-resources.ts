import { z } from "zod";
import { projectName } from "../../state/values.ts";
import { about, bytes, count } from "./fields.ts";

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
  })
  .meta({ id: "Project" });
export type Project = z.infer<typeof project>;
