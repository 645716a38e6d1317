import type { RepositoryRecord } from "../../../brick/cluster/records/backups.ts";
import { pauseFor } from "../../../brick/platform/pause.ts";
import { hasFeature } from "../../../brick/rpc/feature-level.ts";
import type { Admin } from "../admin/admin.ts";

/** A list of repositories must not wait for one whose brick is down. */
const waitMsMax = 700;

/** What the repository's objects take, or undefined if that is not known now. */
export async function storedBytesOf({ node, state }: Admin, repository: RepositoryRecord) {
  if (!hasFeature(state, "spaceCounts")) return undefined;
  const asked = node.backups.work.ask(repository, { name: "size" });
  const reply = await Promise.race([asked, pauseFor(node.platform.clock, waitMsMax)]);
  return reply?.ok ? (reply.value ?? undefined) : undefined;
}
