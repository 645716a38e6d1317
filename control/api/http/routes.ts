import { accountRoutes } from "../accounts/account-routes.ts";
import { certificateRoutes } from "../accounts/certificate-routes.ts";
import type { Route } from "../admin/route.ts";
import { backupRoutes } from "../backups/backup-routes.ts";
import { brickRoutes } from "../bricks/brick-routes.ts";
import { clusterRoutes } from "../cluster/cluster-routes.ts";
import { hostRoutes } from "../hosts/host-routes.ts";
import { pastRoutes } from "../snapshots/snapshot-data-routes.ts";
import { snapshotRoutes } from "../snapshots/snapshot-routes.ts";
import { volumeRoutes } from "../volumes/volume-routes.ts";

/** All that the HTTP API can do: one row each. */
export const routes: readonly Route[] = [
  ...clusterRoutes,
  ...volumeRoutes,
  ...snapshotRoutes,
  ...pastRoutes,
  ...backupRoutes,
  ...brickRoutes,
  ...hostRoutes,
  ...accountRoutes,
  ...certificateRoutes,
];
