import { z } from "zod";
import type { ClusterState } from "../../../brick/cluster/cluster-state.ts";
import type { VolumeSelector } from "../../../brick/cluster/records/selectors.ts";
import { hasFeature } from "../../../brick/rpc/feature-level.ts";
import { retentionGraceMs } from "../../state/schedules/grace.ts";
import { volumeSelector } from "../../state/values.ts";
import type { Admin } from "../admin/admin.ts";
import { Refusal } from "../admin/refusal.ts";
import { about } from "../resources/fields.ts";

/** What the routes for schedules of snapshots and of backups share. */

export const selectorField = about(
  volumeSelector.optional(),
  "in place of `volumes`: all that match, also later ones; {} matches all",
);

export const nowField = about(
  z.boolean().default(false),
  "delete what this does not keep at once, and not after a day",
);

/** The field that delays what a command's retention deletes, unless the caller wants that `now`. */
export function graceField(state: ClusterState, now = false): { graceMs?: number } {
  return now || !hasFeature(state, "keptHistory") ? {} : { graceMs: retentionGraceMs };
}

/** The request's selector, or null if it names volumes. A project selects among its own. */
export function selectorIn(
  { project }: Admin,
  request: { volumes?: unknown; keep?: unknown; selector?: VolumeSelector | undefined },
): VolumeSelector | null {
  const { volumes, keep, selector } = request;
  if ((volumes === undefined) === (selector === undefined)) {
    throw new Refusal("invalid", "give either `volumes` or `selector`");
  }
  if (keep === undefined && selector?.exceptLabel !== undefined) {
    const message = "`exceptLabel` needs `keep`; a schedule is removed for all its volumes";
    throw new Refusal("invalid", message);
  }
  return selector === undefined ? null : { ...(project && { project }), ...selector };
}
