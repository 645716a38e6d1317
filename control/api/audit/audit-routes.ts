import { z } from "zod";
import { pageInput } from "../admin/lists.ts";
import { route } from "../admin/route.ts";
import { timeField } from "../read-time.ts";
import { shownAuditEntry } from "../resources/audit-resources.ts";
import { about, listOf } from "../resources/fields.ts";
import { auditText, havingWords } from "./audit-text.ts";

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
      find: about(z.string().max(200).optional(), "only the entries that have all these words"),
      newestFirst: z.boolean().default(false),
    }),
    reply: listOf(shownAuditEntry),
    act: async ({ node }, { since, limit, find, ...query }) => {
      const page = await node.auditLog.read({
        ...query,
        sinceMs: since?.ms ?? 0,
        limit: Math.min(limit, pageEntriesMax),
        matches: find ? havingWords(find) : undefined,
      });
      return { ...page, items: page.items.map((entry) => ({ ...entry, text: auditText(entry) })) };
    },
  }),
};
