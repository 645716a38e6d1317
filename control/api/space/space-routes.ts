import { z } from "zod";
import { snapshotIdsMax } from "../../state/snapshots/snapshot-schema.ts";
import { snapshotName, volumeName } from "../../state/values.ts";
import { route } from "../admin/route.ts";
import { about, listOf } from "../resources/fields.ts";
import { snapshot } from "../resources/snapshot-resources.ts";
import { spaceReport } from "../resources/space-resources.ts";
import { deleteSnapshots } from "./snapshot-deletion.ts";
import { reportSpace } from "./space-report.ts";

export const spaceRoutes = {
  "GET /v1/space": route({
    summary: "Show what holds the used space: each volume's data, history and shared data",
    role: "viewer",
    forProjects: true,
    commands: ["space"],
    input: z.object({ volume: about(volumeName.optional(), "only this volume") }),
    reply: spaceReport,
    act: (admin, { volume }) => reportSpace(admin, volume),
  }),
  "POST /v1/snapshots/delete": route({
    summary: "Delete a list or a range of snapshots, all or none; a dry run says what that frees",
    role: "operator",
    forProjects: true,
    commands: ["snapshot delete"],
    input: z.object({
      names: about(z.array(snapshotName).min(1).max(snapshotIdsMax).optional(), "names or ids"),
      from: about(snapshotName.optional(), "or a range's first; absent: the oldest"),
      to: about(snapshotName.optional(), "its last; absent: the newest"),
      volume: about(volumeName.optional(), "needed if several volumes have snapshots of that name"),
    }),
    excludes: { from: "names", to: "names" },
    reply: listOf(snapshot),
    act: async (admin, input) => ({ items: await deleteSnapshots(admin, input) }),
  }),
};
