import type { Receiver } from "../../api/receivers/receiver-routes.ts";
import type { AuditEntry } from "../../api/resources/audit-resources.ts";
import type { Credential } from "../../api/resources/cluster-resources.ts";
import type { Project } from "../../api/resources/project-resources.ts";
import { timeBefore } from "./sample-cluster.ts";

export const sampleCredentials: readonly Credential[] = [
  {
    id: "5e1f0a9c3b7d2e64",
    kind: "session",
    name: "anna",
    role: "viewer",
    madeBy: "user anna",
    from: "10.0.0.31",
    validUntil: timeBefore(-600),
  },
];

export const sampleReceivers: readonly Receiver[] = [
  { name: "alive", kind: "heartbeat", messages: 0, open: [] },
  { name: "ops", kind: "slack", messages: 4, open: [], fault: "it answered HTTP 404" },
];

export const sampleAuditEntries: readonly AuditEntry[] = [
  {
    id: "2",
    at: timeBefore(7),
    brick: 1,
    who: "user admin",
    role: "admin",
    from: "10.0.0.30",
    action: "POST /v1/volumes",
    fields: { name: "web-projects", sizeBytes: 2 ** 42, copies: 2, encrypt: false },
    outcome: "ok",
  },
  {
    id: "1",
    at: timeBefore(95),
    brick: 2,
    from: "10.0.0.77",
    action: "POST /v1/session",
    fields: { name: "anna" },
    outcome: "sign_in",
  },
];

export const sampleProject: Project = {
  name: "lab",
  ...{ provisionedBytes: 6 * 2 ** 40, provisionedBytesMax: 20 * 2 ** 40 },
  ...{ volumes: 12, volumesMax: 100, snapshots: 744 },
  ...{ usedBytes: 3 * 2 ** 40, quotaBytes: 6 * 2 ** 40, iopsMax: 20_000 },
  ...{ bricks: [3], credit: 0.75, contributedBytes: 8 * 2 ** 40 },
};
