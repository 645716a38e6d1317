import { accountRoutes } from "../accounts/account-routes.ts";
import { certificateRoutes } from "../accounts/certificate-routes.ts";
import { credentialRoutes } from "../accounts/credential-routes.ts";
import { withProblems } from "../admin/resource-problems.ts";
import { auditRoutes } from "../audit/audit-routes.ts";
import { backupRoutes, repositoryRoutes } from "../backups/backup-routes.ts";
import { brickRoutes } from "../bricks/brick-routes.ts";
import { secretRoutes } from "../bricks/secret-routes.ts";
import { upgradeRoutes } from "../bricks/upgrade-routes.ts";
import { clusterRoutes } from "../cluster/cluster-routes.ts";
import { volumeDetailRoutes } from "../details/volume-details.ts";
import { hostRoutes } from "../hosts/host-routes.ts";
import { mirrorRoutes } from "../mirrors/mirror-routes.ts";
import { mountRoutes } from "../mounts/mount-routes.ts";
import { projectRoutes } from "../projects/project-routes.ts";
import { receiverRoutes } from "../receivers/receiver-routes.ts";
import { siteRoutes } from "../sites/site-routes.ts";
import { snapshotDataRoutes } from "../snapshots/snapshot-data-routes.ts";
import { snapshotRoutes } from "../snapshots/snapshot-routes.ts";
import { spaceRoutes } from "../space/space-routes.ts";
import { trafficRoutes } from "../traffic/traffic-routes.ts";
import { volumeRoutes } from "../volumes/volume-routes.ts";
import { withExistOk } from "./existing.ts";

/**
 * Everything that the API can do, one row each (admin/route.ts). The server, the OpenAPI
 * description and the types of all clients come from this table.
 */
export const routes = withProblems(
  withExistOk({
    ...clusterRoutes,
    ...volumeRoutes,
    ...volumeDetailRoutes,
    ...trafficRoutes,
    ...snapshotRoutes,
    ...snapshotDataRoutes,
    ...spaceRoutes,
    ...repositoryRoutes,
    ...backupRoutes,
    ...mountRoutes,
    ...siteRoutes,
    ...mirrorRoutes,
    ...brickRoutes,
    ...upgradeRoutes,
    ...secretRoutes,
    ...hostRoutes,
    ...projectRoutes,
    ...accountRoutes,
    ...credentialRoutes,
    ...auditRoutes,
    ...receiverRoutes,
    ...certificateRoutes,
  }),
);
