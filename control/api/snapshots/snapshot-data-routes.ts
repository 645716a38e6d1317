import { z } from "zod";
import { grainBytes, MiB, volumeBytesMax } from "../../../brick/sizes.ts";
import { snapshotName, volumeName } from "../../state/values.ts";
import { route } from "../admin/route.ts";

/** Snapshots for programs that back volumes up: what has changed, and the data. */

const readBytesMax = 4 * MiB;
const place = z.coerce.number().int().min(0).max(volumeBytesMax);
const ofSnapshot = {
  name: snapshotName,
  volume: volumeName
    .optional()
    .meta({ description: "needed if the snapshot has several volumes, or the name is not unique" }),
};

const changes = z
  .object({
    volumeBytes: z.int().min(0),
    ranges: z.array(
      z.object({
        offset: z.int().min(0),
        length: z.int().min(grainBytes),
        hasData: z.boolean().meta({ description: "false: it reads as zeros now" }),
      }),
    ),
    next: z.int().optional().meta({ description: "ask again from this byte on; absent: the end" }),
  })
  .meta({ id: "SnapshotChanges" });

export const pastRoutes = [
  route({
    method: "GET",
    path: "/v1/snapshots/{name}/changes",
    summary: "List the parts of a volume that have changed between two of its snapshots",
    role: "viewer",
    commands: [],
    input: z.object({
      ...ofSnapshot,
      since: snapshotName
        .optional()
        .meta({ description: "an older snapshot; absent: everything that has data" }),
      from: place.default(0).meta({ description: "the byte to begin with" }),
    }),
    reply: changes,
    act: async ({ backend }, { name, volume = "", since = "", from }) => {
      const found = await backend.snapshots.changes({ name, volume }, since, from);
      if (!found.ok) return found;
      const { volumeBytes, ranges, nextBytes } = found.value;
      const shown = ranges.map(({ offsetBytes, lengthBytes, hasData }) => {
        return { offset: offsetBytes, length: lengthBytes, hasData };
      });
      const next = nextBytes < 0 ? {} : { next: nextBytes };
      return { ok: true, value: { volumeBytes, ranges: shown, ...next } };
    },
  }),
  route({
    method: "GET",
    path: "/v1/snapshots/{name}/data",
    summary: "Read a part of a volume as it was in a snapshot",
    // This role may also let a host read the volume.
    role: "admin",
    commands: [],
    input: z.object({
      ...ofSnapshot,
      offset: place,
      length: z.coerce.number().int().min(1).max(readBytesMax),
    }),
    isBytes: true,
    reply: z.instanceof(Buffer),
    act: ({ backend }, { name, volume = "", offset, length }) =>
      backend.snapshots.read({ name, volume }, offset, length),
  }),
];
