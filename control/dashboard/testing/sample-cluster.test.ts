import { test } from "node:test";
import { z } from "zod";
import {
  backup,
  backupSchedule,
  backupStatus,
  repository,
} from "../../api/resources/backup-resources.ts";
import { deletedVolume, event, host, live } from "../../api/resources/cluster-resources.ts";
import { mirror } from "../../api/resources/mirror-resources.ts";
import { history, top } from "../../api/resources/traffic-resources.ts";
import {
  sampleBackupSchedules,
  sampleBackupStatuses,
  sampleBackups,
  sampleRepositories,
} from "./sample-backups.ts";
import {
  sampleCluster,
  sampleOfManyVolumes,
  sampleOfNothing,
  sampleRepair,
} from "./sample-cluster.ts";
import { sampleMirrors } from "./sample-mirrors.ts";
import { sampleHistory, sampleTop } from "./sample-traffic.ts";

test("the sample data matches the schemas of the API", () => {
  const all = [sampleCluster(), sampleRepair(), sampleOfManyVolumes(100), sampleOfNothing()];
  for (const cluster of all) {
    live.parse(cluster.live);
    z.array(host).parse(cluster.hosts);
    z.array(event).parse(cluster.events);
    z.array(deletedVolume).parse(cluster.deleted);
    history.parse(sampleHistory(cluster.live.overview.traffic, "day"));
    top.parse(sampleTop(cluster.live, new URLSearchParams()));
  }
  z.array(repository).parse(sampleRepositories);
  z.array(backupStatus).parse(sampleBackupStatuses);
  z.array(backupSchedule).parse(sampleBackupSchedules);
  z.array(mirror).parse(sampleMirrors);
  z.array(backup).parse(sampleBackups);
});
