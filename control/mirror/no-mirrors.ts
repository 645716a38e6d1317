import type { MirrorReport } from "../../brick/mirror/mirror-report.ts";
import type { MirrorAdmin } from "./mirror-admin.ts";

const refused = async () =>
  ({ ok: false, fault: { code: "not_now", message: "this build cannot mirror yet" } }) as const;

/** A placeholder for `node.mirrors`. Delete this file when the service of mirrors exists. */
export const noMirrors: MirrorAdmin & { reports(): MirrorReport[]; close(): void } = {
  ...{ set: refused, failOver: refused, demote: refused, delete: refused },
  reports: () => [],
  close: () => {},
};
