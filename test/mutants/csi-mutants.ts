import { inFile, type Mutant } from "./mutant.ts";

/** Deliberate bugs in the CSI controller, and in what the API has for it alone. */

const [publishing, volumes] = ["publishing", "volumes"].map(
  (name) => `tools/csi/controller/${name}.ts`,
) as [string, string];

export const csiMutants: readonly Mutant[] = [
  ...inFile("test/csi/controller.test.ts", [
    {
      name: "csi: each publication of a node has the same secret",
      file: publishing,
      text: "const privateKey = newPrivateKey();",
      instead: "const privateKey = ((allow as { key?: never }).key ??= newPrivateKey() as never);",
      scenario: "the node is fenced, and stays so when the volume returns to it",
    },
    {
      name: "csi: a node keeps its volumes by registering a new key",
      file: publishing,
      text: " || (holder?.name === node.name && hasWholeName(node))",
      instead: "",
      scenario: "a node that has registered a new key meanwhile is fenced all the same",
    },
    {
      name: "csi: any volume of that name is handed out",
      file: volumes,
      text: "volume.labels?.[labelKeys.request] === requestHash;",
      instead: "true;",
      scenario: "a volume that somebody else made under that name is never handed out",
    },
    {
      name: "csi: an undeleted volume admits the node that was unpublished meanwhile",
      file: "control/state/volumes/deletion-commands.ts",
      text: "([, { secret }]) => secret === undefined",
      instead: "() => true",
      scenario: "a publication does not return with a volume that an admin has undeleted",
    },
  ]),
  ...inFile("test/csi/claims.test.ts", [
    {
      name: "csi: a claim that is deployed before its restore gets an empty volume",
      file: volumes,
      text: "await requireNewClaim(cluster, fields.labels)",
      instead: "await null",
      scenario: "an empty cluster gets a namespace's newest backups, and none of other projects",
    },
    {
      name: "csi: a claim is created without its schedule",
      file: "control/api/volumes/volume-changes.ts",
      text: 'if (why !== "")',
      instead: "if (false)",
      scenario: "a class gives no volume unless the schedules that it names would take effect",
    },
    {
      name: "csi: a claim counts on a schedule that skips it",
      file: "control/state/schedules/coverage.ts",
      text: "!isEncrypted ||",
      instead: "true ||",
      scenario: "a class gives no volume unless the schedules that it names would take effect",
    },
    {
      name: "csi: a claim is destroyed at once",
      file: "tools/csi/controller/volumes.ts",
      text: "unattended: true",
      instead: "now: true",
      scenario: "a deleted claim comes back with its data, and never beside a newer volume",
    },
    {
      name: "csi: a claim gets a second volume",
      file: "tools/endisk/commands/claim.ts",
      text: "claimOf(other) === claimOf(volume)",
      instead: "false",
      scenario: "a deleted claim comes back with its data, and never beside a newer volume",
    },
    {
      name: "csi: a claim gets the empty volume that replaced its own",
      file: "tools/csi/claims/claim-choice.ts",
      text: "recent.length > 1",
      instead: "false",
      scenario: "a deleted claim comes back with its data, and never beside a newer volume",
    },
    {
      name: "csi: a claim is restored from another tenant's backup",
      file: "tools/endisk/commands/claim.ts",
      text: "volume.project === project &&",
      instead: "",
      scenario: "an empty cluster gets a namespace's newest backups, and none of other projects",
    },
    {
      name: "csi: a reinstalled node's older key keeps its grant",
      file: publishing,
      text: "fenceHosts(cluster.api, volume, olderKeys)",
      instead: "fenceHosts(cluster.api, volume, [])",
      scenario: "a reinstalled node gets its volume, and its older key is fenced",
    },
    {
      name: "csi: a volume's snapshots are destroyed with it",
      file: volumes,
      text: "keepSnapshots: true, unattended: true",
      instead: "keepSnapshots: false",
      scenario: "a deleted volume's snapshots stay listed and usable, also if it was encrypted",
    },
  ]),
  ...inFile("test/csi/interrupted.long.test.ts", [
    {
      name: "csi: the access version of an allow or deny is ignored",
      file: "control/state/hosts/access.ts",
      text: "if (expected === accessVersion) return null;",
      instead: "return null;",
      scenario: "a late unpublish does not end the node's next publication",
    },
    {
      name: "csi: an unpublish that finds no grant does nothing",
      file: publishing,
      text: "unwrapChange(await fenceHosts(cluster.api, volume, hosts))",
      instead: "if (hosts.length > 0) unwrapChange(await fenceHosts(cluster.api, volume, hosts))",
      scenario: "a late publish after its unpublish does not block the volume",
    },
    {
      name: "csi: the controller trusts any certificate",
      file: "control/api/client/token-client-io.ts",
      text: "socket.authorized ||",
      instead: "true ||",
      scenario: "the token is not sent to a server with another certificate",
    },
  ]),
];
