import { own } from "../../../brick/cluster/records/accounts.ts";
import type { AuditEntry } from "../resources/audit-resources.ts";

/** The request of an entry in one line, as "POST /v1/volumes/db/delete, now true". */
export function auditText({ action, fields = {}, names = {} }: AuditEntry): string {
  const textOf = (value: unknown): string => {
    if (typeof value === "string") return own(names, value) ?? value;
    return Array.isArray(value) ? `[${value.map(textOf).join(", ")}]` : JSON.stringify(value);
  };
  const rest = new Map(Object.entries(fields));
  const path = action.replace(/\{(\w+)\}/g, (_braces, field: string) =>
    rest.delete(field) ? textOf(fields[field]) : "(unknown)",
  );
  return [path, ...[...rest].map(([field, value]) => `${field} ${textOf(value)}`)].join(", ");
}

/** Returns a test for entries that show each of the words, in upper or lower case. */
export function havingWords(wanted: string): (entry: AuditEntry) => boolean {
  const words = wanted.toLowerCase().split(/\s+/);
  return (entry) => {
    const { who = "a stranger", from, outcome, names = {} } = entry;
    const all = [who, from, outcome, auditText(entry), ...Object.keys(names)];
    const text = all.join(" ").toLowerCase();
    return words.every((word) => text.includes(word));
  };
}
