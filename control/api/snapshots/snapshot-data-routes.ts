import { z } from "zod";
import { grainBytes, MiB, volumeBytesMax } from "../../../brick/sizes.ts";
import { snapshotName, volumeName } from "../../state/values.ts";
import { route } from "../admin/route.ts";
import { about, bytes } from "../resources/fields.ts";
import { changedRanges, openSnapshot, readRange } from "./snapshot-reads.ts";

/** Changed block tracking, for backup programs: what differs between snapshots, and the data. */

const readBytesMax = 4 * MiB;
const offset = bytes.max(volumeBytesMax);
const choice = z.object({
  name: snapshotName,
  volume: about(
    volumeName.optional(),
    "needed if the snapshot has several volumes, or the name is not unique",
  ),
});

const changes = z
  .object({
    volumeBytes: bytes,
    ranges: z.array(
      z.object({
        offset: bytes,
        length: z.int().min(grainBytes),
        hasData: about(z.boolean(), "false: it reads as zeros now"),
      }),
    ),
    next: about(bytes.optional(), "call again from this byte on; absent at the end"),
  })
  .meta({ id: "SnapshotChanges" });

export const snapshotDataRoutes = {
  "GET /v1/snapshots/{name}/changes": route({
    summary: "List the parts of a volume that have changed between two of its snapshots",
    role: "operator",
    forProjects: true,
    input: choice.extend({
      since: about(snapshotName.optional(), "an older snapshot; absent: everything that has data"),
      from: about(offset.default(0), "the byte to begin with"),
    }),
    reply: changes,
    act: async (admin, { since, from, ...input }) => {
      const reader = await openSnapshot(admin, input, since);
      return changedRanges(reader, from, since !== undefined, admin.node.platform.clock);
    },
  }),
  "GET /v1/snapshots/{name}/data": route({
    summary: "Read a part of a volume as it was in a snapshot",
    // This gives operators no new power: they could already let a host read the volume.
    role: "operator",
    forProjects: true,
    input: choice.extend({ offset, length: z.int().min(1).max(readBytesMax) }),
    isBytes: true,
    reply: z.custom<Buffer>(),
    act: async (admin, { offset, length, ...input }) =>
      readRange(await openSnapshot(admin, input), offset, length),
  }),
};
