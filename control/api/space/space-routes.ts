import { z } from "zod";
import { volumeName } from "../../state/values.ts";
import { route } from "../admin/route.ts";
import { about } from "../resources/fields.ts";
import { spaceReport } from "../resources/space-resources.ts";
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
};
