import { z } from "zod";
import { roles } from "../../../brick/cluster/records/accounts.ts";
import { about, brickNumber, count, time } from "./fields.ts";

export const auditEntry = z.object({
  id: about(z.string(), "unique; ids sort by time"),
  at: about(time, "by the clock of the brick that took the request"),
  brick: brickNumber,
  who: about(z.string().optional(), "absent: a stranger, who has proven nothing"),
  role: z.enum(roles).optional(),
  project: about(z.string().optional(), "the project to which the role is confined"),
  from: about(z.string().optional(), "the caller's address"),
  action: about(z.string(), 'the route, or "other requests" if only their number is recorded'),
  fields: about(z.record(z.string(), z.unknown()).optional(), "those that are never secret"),
  names: about(z.record(z.string(), z.string()).optional(), "of the ids in `fields`, at that time"),
  outcome: about(z.string(), '"ok", the code of the error, or "various" for other requests'),
  count: about(count.optional(), "the entry stands for this many requests since `firstAt`"),
  firstAt: time.optional(),
});
export type AuditEntry = z.infer<typeof auditEntry>;

export const shownAuditEntry = auditEntry
  .extend({
    text: about(z.string(), "the action and its fields in one line, with names in place of ids"),
  })
  .meta({ id: "AuditEntry" });
export type ShownAuditEntry = z.infer<typeof shownAuditEntry>;
