import { inFile, type Mutant } from "./mutant.ts";

/** Each mutant lets a local user, a store or a clock deceive END, or a tenant get around a rule. */
export const attackMutants: readonly Mutant[] = [
  ...inFile("test/real/hostile-folders.test.ts", [
    {
      name: "attacks: root trusts parent folders",
      file: "tools/endisk/data-folder/folder-owner-io.ts",
      text: "path !== real",
      instead: "path === folder",
      scenario: "root writes below no folder or link of another user",
    },
    {
      name: "attacks: root follows links to subfolders",
      file: "brick/platform/linux/foreign-names-io.ts",
      text: "name.uid !== uid",
      instead: "false",
      scenario: "root follows another user's link only to that user's files",
    },
    {
      name: "attacks: a link escapes by vanishing",
      file: "brick/platform/linux/foreign-names-io.ts",
      text: "foreign.length === 0 && exists",
      instead: "foreign.length === 0",
      scenario: "root follows another user's link only to that user's files",
    },
    {
      name: "attacks: an image can be rewritten after its check",
      file: "tools/endisk/transfer/source-io.ts",
      text: 'named === "raw" || !isForeign(uid)',
      instead: "true",
      scenario: "another user cannot turn a checked image into one that names a file of root",
    },
    {
      name: "attacks: an image can be replaced after its check",
      file: "tools/endisk/transfer/source-io.ts",
      text: "...local, path: passedImagePath",
      instead: "...local, path: real",
      scenario: "another user cannot turn a checked image into one that names a file of root",
    },
  ]),
  ...inFile("control/state/limits/shares.slow.test.ts", [
    {
      name: "attacks: a site's snapshots are the cluster's",
      file: "control/state/limits/usage.ts",
      text: "? creatorOf :",
      instead: "? tenantOf :",
      scenario: "a paired site pays for the snapshots that schedules take of its volumes",
    },
    {
      name: "attacks: a tenant blocks a schedule for all",
      file: "control/state/schedules/selector-commands.ts",
      text: "creatorOf(it) === tenantOf(selector)",
      instead: "true",
      scenario: "no tenant's volumes keep an admin from setting a schedule for all",
    },
    {
      name: "attacks: a project's volume poses as an import",
      file: "control/state/projects/project-scope.ts",
      text: "disguised !== undefined",
      instead: "false",
      scenario: "no tenant hides a volume from schedules under the name of an import",
    },
    {
      name: "attacks: a site's volume poses as an import",
      file: "control/state/mirrors/mirror-copies.ts",
      text: 'isTransferName(nameThere ?? "", uuid)',
      instead: "false",
      scenario: "no tenant hides a volume from schedules under the name of an import",
    },
  ]),
  ...inFile("test/sim/api/audit-log.test.ts", [
    {
      name: "attacks: a project pushes out the audit entries of others",
      file: "control/audit/audit-files.ts",
      text: "a.newerBytes - b.newerBytes",
      instead: "0",
      scenario: "a project pushes only its own entries out, also after a restart",
    },
  ]),
  ...inFile("test/real/hostile-folders.test.ts", [
    {
      name: "deceit: an output goes by its name again",
      file: "tools/endisk/transfer/destination-io.ts",
      text: "dirname(file));\n  await write(",
      instead: "dirname(file));\n  await write(file ?? ",
      scenario: "a folder that becomes a link after its check leads root's output nowhere else",
    },
    {
      name: "deceit: a held folder is not checked",
      file: "tools/linux/held-name-io.ts",
      text: "refusePlantedLinks(given, this.#file);",
      instead: "",
      scenario: "root follows another user's link only to that user's files",
    },
    {
      name: "deceit: a replaced pipe is written",
      file: "tools/endisk/transfer/destination-io.ts",
      text: "found.isFIFO() && isOurs",
      instead: "isOurs",
      scenario: "a pipe that becomes a link after its check is not written",
    },
    {
      name: "deceit: a rescue overwrites its key",
      file: "tools/endisk/rescue/rescue.ts",
      text: "key of masterKeyFiles",
      instead: "key of masterKeyFiles.slice(1)",
      scenario: "no disk is written over a key",
    },
  ]),
  ...inFile("test/sim/api/route-rules.test.ts", [
    {
      name: "deceit: only one page of sessions counts",
      file: "control/node/volume-users.ts",
      text: "length < pagePortsMax",
      instead: "length <= pagePortsMax",
      scenario: "thousands of sessions of one host do not hide that of another",
    },
    {
      name: "deceit: one host takes all orphans",
      file: "control/api/volumes/volume-use.ts",
      text: "a.turn - b.turn",
      instead: "0",
      scenario: "thousands of sessions of one host do not hide that of another",
    },
  ]),
  ...inFile("test/sim/backups/hostile-stores.test.ts", [
    {
      name: "deceit: a move believes any copy",
      file: "control/api/backups/repositories.ts",
      text: "isMove ? await",
      instead: "!isMove ? await",
      scenario:
        "a move to an old copy of a repository names the backups and locks that stay behind",
    },
    {
      name: "deceit: a run waits for the old store",
      file: "control/backup/run-backups.ts",
      text: "if (hasMoved)",
      instead: "if (false)",
      scenario:
        "a store that a repository has left holds up none of its work, and judges no backup",
    },
    {
      name: "deceit: the old store judges the new one",
      file: "control/backup/missing-backups.ts",
      text: "workKey !== workKeyOf(",
      instead: '"" === workKeyOf(',
      scenario:
        "a store that a repository has left holds up none of its work, and judges no backup",
    },
    {
      name: "deceit: a store dates a reservation",
      file: "brick/backup/retention.ts",
      text: "Math.min(storeMs,",
      instead: "Math.max(storeMs,",
      scenario: "a store's wrong date does not make a restore lock its backup for centuries",
    },
  ]),
  ...inFile("test/sim/backups/wrong-dates.test.ts", [
    {
      name: "deceit: the latest date wins",
      file: "control/api/admin/admin.ts",
      text: "dates.length >> 1",
      instead: "dates.length - 1",
      scenario:
        "one brick's wrong date neither lifts the bound of a backup's lock nor dates a certificate",
    },
    {
      name: "deceit: a backup from the future is recent",
      file: "control/health/backups/backup-status.ts",
      text: "ageMs(takenMs) > recentMs",
      instead: "state.wallTimeMs - takenMs > recentMs",
      scenario: "status trusts no backup or certificate that was made in the future",
    },
    {
      name: "deceit: a certificate from the future is fine",
      file: "control/health/bricks/certificate-problems.ts",
      text: "!isEarly && ",
      instead: "",
      scenario: "status trusts no backup or certificate that was made in the future",
    },
  ]),
  ...inFile("test/sim/mirrors/greedy-site.test.ts", [
    {
      name: "deceit: any project adopts",
      file: "control/state/mirrors/mirror-volume-commands.ts",
      text: "project !== wanted.project",
      instead: "false",
      scenario: "a tenant does not get another's data by giving its offered volume that name",
    },
    {
      name: "deceit: an offer goes by the date alone",
      file: "brick/cluster/records/sites.ts",
      text: " && now.clusterTimeMs < offer.expiresMs",
      instead: "",
      scenario: "an offer ends after a day, although the date was ahead when it was made",
    },
  ]),
];
