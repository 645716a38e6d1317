import { z } from "zod";
import { about, bytes, count } from "./fields.ts";

const volumeSpace = z
  .object({
    name: z.string(),
    uuid: z.string(),
    project: z.string().optional(),
    deleted: about(z.literal(true).optional(), "it can be restored, or its snapshots were kept"),
    dataBytes: about(bytes, "what it has now, and no other volume reads"),
    historyBytes: about(bytes, "what its snapshots and its journal hold together, beyond that"),
    sharedBytes: about(bytes, "what it has in common with clones, or with its source"),
    snapshots: count,
  })
  .meta({ id: "VolumeSpace" });
export type VolumeSpace = z.infer<typeof volumeSpace>;

const spaceParts = z.object({
  dataBytes: about(bytes, "the sum over the volumes in use"),
  historyBytes: about(bytes, "the sum over the volumes in use"),
  sharedBytes: about(bytes, "what several volumes or their snapshots read, counted once"),
  deletedBytes: about(bytes, "the data and history of deleted volumes"),
  overheadBytes: about(bytes, "the headers of chunks"),
  unreclaimedBytes: about(bytes, "what nothing reads any more, and bricks have yet to find"),
  savedBytes: about(bytes, "to be subtracted: equal data that are stored once, or missing copies"),
});
export type SpaceParts = z.infer<typeof spaceParts>;

export const spaceReport = z
  .object({
    count: about(
      z.enum(["current", "earlier", "incomplete"]),
      "earlier: a new count is under way; incomplete: some data have not been counted",
    ),
    cluster: about(
      z.object({ usedBytes: bytes, parts: spaceParts }).optional(),
      "the used space of the status, and the parts that add up to it; absent for a project or one volume",
    ),
    volumes: about(z.array(volumeSpace), "the largest first; bytes on the bricks, with all copies"),
  })
  .meta({ id: "SpaceReport" });
export type SpaceReport = z.infer<typeof spaceReport>;
