import { inFile, type Mutant } from "./mutant.ts";

/** Each mutant lets a local user deceive root, or a tenant get around a rule. */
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
      text: "heldPath(local.file)",
      instead: "real",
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
];
