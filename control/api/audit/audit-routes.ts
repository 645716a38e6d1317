import { z } from "zod";
import { pageInput } from "../admin/lists.ts";
import { route } from "../admin/route.ts";
import { timeField } from "../read-time.ts";
import { auditEntry } from "../resources/audit-resources.ts";
import { about, listOf } from "../resources/fields.ts";

/** A longer page would hold up the data path while it is encoded. */
const pageEntriesMax = 1000;

export const auditRoutes = {
  "GET /v1/audit": route({
    summary: "List the audit log, oldest first, in pages of up to 1000; this needs no quorum",
    role: "admin",
    commands: ["audit"],
    input: z.object({
      ...pageInput,
      after: about(
        z
          .string()
          .regex(/^\d{14,15}(?:-\d{1,16}){3}$/, "must be the id of an entry")
          .optional(),
        "`next` of the page before",
      ),
      since: about(timeField.optional(), "leave out the entries before this time"),
      newestFirst: z.boolean().default(false),
    }),
    reply: listOf(auditEntry),
    act: ({ node }, { since, limit, ...query }) =>
      node.auditLog.read({
        ...query,
        sinceMs: since?.ms ?? 0,
        limit: Math.min(limit, pageEntriesMax),
      }),
  }),
};
