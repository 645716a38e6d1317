import { z } from "zod";
import { MiB, volumeBytesMax } from "../../../brick/sizes.ts";
import { repositoryName } from "../../state/backups/backup-schema.ts";
import { backupDigits, snapshotName, volumeName } from "../../state/values.ts";
import { route } from "../admin/route.ts";
import { timeField } from "../read-time.ts";
import { about, bytes, time } from "../resources/fields.ts";
import { beginMount, endMount, readMount, renewMount } from "./mounts.ts";

/** Reading a volume as it once was, wherever that state is kept. `endisk mount` shows its files. */

const readBytesMax = MiB;
const mountId = z.string().regex(/^(?:[0-9a-f]{32}){1,2}$/, "is not the id of a mount");
const chosen = z.object({ id: mountId });

const mount = z
  .object({
    id: z.string(),
    kind: z.enum(["snapshot", "recovery point", "backup"]),
    name: about(z.string().optional(), "the snapshot's name, or the backup's id"),
    takenAt: time,
    sizeBytes: bytes,
    renewEverySeconds: z.int(),
  })
  .meta({ id: "Mount" });

// Operators get no new power by these: they could already let a host read the volume.
export const mountRoutes = {
  "POST /v1/mounts": route({
    summary: "Open a snapshot, recovery point or backup for reading, and hold off its retention",
    role: "operator",
    forProjects: true,
    commands: ["mount"],
    input: z.object({
      volume: about(volumeName, "its name or uuid; it may have been deleted"),
      at: about(timeField.optional(), "the newest state at that time or before; absent: now"),
      snapshot: about(snapshotName.optional(), "or this snapshot"),
      backup: about(backupDigits.optional(), "or this backup"),
      repository: about(repositoryName.optional(), "only the backups in this repository"),
    }),
    excludes: { at: "snapshot", backup: "at", snapshot: "backup", repository: "snapshot" },
    reply: mount,
    act: beginMount,
  }),
  "GET /v1/mounts/{id}/data": route({
    summary: "Read a part of what a mount shows",
    role: "operator",
    forProjects: true,
    commands: ["mount"],
    input: chosen.extend({
      offset: bytes.max(volumeBytesMax),
      length: z.int().min(1).max(readBytesMax),
    }),
    isBytes: true,
    reply: z.custom<Buffer>(),
    act: (admin, { id, offset, length }) => readMount(admin, id, offset, length),
  }),
  "POST /v1/mounts/{id}/renew": route({
    summary: "Renew the lease of a mount, which ends without that",
    role: "operator",
    forProjects: true,
    input: chosen,
    reply: z.object({}),
    act: (admin, { id }) => renewMount(admin, id),
  }),
  "POST /v1/mounts/{id}/end": route({
    summary: "End a mount",
    role: "operator",
    forProjects: true,
    commands: ["unmount"],
    input: chosen,
    reply: z.object({}),
    act: (admin, { id }) => endMount(admin, id),
  }),
};
