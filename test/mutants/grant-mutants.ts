import { inFile, type Mutant } from "./mutant.ts";

const waits =
  "deny waits for a gateway that has not heard of it, also when it is repeated elsewhere";
const oneStep =
  "a portal that learns of a deny and a new grant in one step ends sessions and logins";
const limited =
  "writes that wait for a limit do not land after the deny, and other hosts' writes do";
const sanitize = "a SANITIZE that reaches the leader after the deny erases nothing";
const readOnly =
  "a read-only host sees a protected disk, and can neither change it nor block others";

/** Each mutant lets a host do more than its grant allows, or go on after the grant has ended. */
export const grantMutants: readonly Mutant[] = [
  ...inFile("test/sim/rules/fence.test.ts", [
    {
      name: "grants: deny answers before the bricks have drained",
      file: "control/api/volumes/volume-access.ts",
      text: "  }\n  await awaitFence(admin, uuid);\n",
      instead: "  }\n",
      scenario: waits,
    },
    {
      name: "grants: a repeated deny answers at once",
      file: "control/api/volumes/volume-access.ts",
      text: 'error.code === "not_found"',
      instead: "false",
      scenario: waits,
    },
    {
      name: "grants: deny waits for the fence that its brick has last heard of",
      file: "control/api/volumes/volume-access.ts",
      text: "const { name } = await admin.freshVolume(uuid);",
      instead: "const { name } = admin.volume(uuid);",
      scenario: "deny waits even if the leader answers before the asking brick has the entry",
    },
    {
      name: "grants: deny only takes the host off the list",
      file: "control/state/hosts/access-commands.ts",
      text: "fenced(withAccess(state, volume, access), volume, initiator)",
      instead: "withAccess(state, volume, access)",
      scenario: "nothing lands after a deny while a portal or gateway is frozen, cut off or slow",
    },
    {
      name: "grants: the gateway goes on with the commands of a denied host",
      file: "brick/logical-unit/unit-changes.ts",
      text: 'toAllBut(null, "accessRevoked", true)',
      instead: 'toAllBut(null, "accessRevoked", false)',
      scenario: limited,
    },
    {
      name: "grants: a deny aborts the commands of other hosts",
      file: "control/state/hosts/access-commands.ts",
      text: "isShared ? host : null",
      instead: "null",
      scenario: limited,
    },
    {
      name: "grants: a command begins between the deny and the end of its session",
      file: "iscsi/session/scsi-task.ts",
      text: "if (isLosingUnit(task))",
      instead: "if (false)",
      scenario: "a write that arrives just as its portal learns of the deny does not begin",
    },
    {
      name: "grants: a session goes on under its host's next grant",
      file: "iscsi/scsi/logical-unit.ts",
      text: "return nexus.grantId !== grant.id;",
      instead: "return false;",
      scenario: oneStep,
    },
    {
      name: "grants: a login that has proven the old secret joins the next grant",
      file: "iscsi/session/portal-group.ts",
      text: "if (isProofStale(portalGroup, joining)) {",
      instead: "if (false) {",
      scenario: oneStep,
    },
    {
      name: "grants: a denied host's change of the unit is applied",
      file: "brick/volume/attach/unit-coordinator.ts",
      text: "this.#deps.submit(uuid, change, noticeNext)",
      instead: "this.#deps.submit(uuid, change, 2 ** 40)",
      scenario: sanitize,
    },
  ]),
  ...inFile("test/sim/rules/grants.test.ts", [
    {
      name: "grants: a session without a unit outlives its grant",
      file: "iscsi/follow-authority.ts",
      text: "if (luns.size > 0) return false;",
      instead: "if (luns.size >= 0) return false;",
      scenario:
        "a session that lost its volume by a rename does not get it back under a later grant",
    },
    {
      name: "grants: an open volume does not demand a grant's secret",
      file: "tools/endisk/server/authority.ts",
      text: "if (secret !== undefined) return",
      instead: "if (secret !== undefined && !first!.open) return",
      scenario:
        "a grant's secret opens only its volume, and is demanded even if that is open to all",
    },
    {
      name: "grants: a session from before an exclusive grant goes on under it",
      file: "iscsi/scsi/logical-unit.ts",
      text: " && !grant.exclusive",
      instead: "",
      scenario:
        "an exclusive grant ends the sessions of a new volume, and a plain one keeps its host's",
    },
    {
      name: "grants: a read-only host reserves the volume",
      file: "iscsi/scsi/device-server.ts",
      text: 'row.forReaders ?? kind !== "write"',
      instead: 'row.forReaders || kind !== "write"',
      scenario: readOnly,
    },
    {
      name: "grants: a read-only host copies to the volume",
      file: "iscsi/scsi/copy-commands.ts",
      text: "destination.nexus.isReadOnly || ",
      instead: "",
      scenario: readOnly,
    },
    {
      name: "grants: a read-only host resets the unit",
      file: "iscsi/session/task-management.ts",
      text: ".filter(mayDisturbOthers)",
      instead: "",
      scenario: readOnly,
    },
    {
      name: "grants: a rotation forgets the secrets of grants",
      file: "control/state/bricks/secret-commands.ts",
      text: "    grantsToReseal(state).length > 0 ||\n",
      instead: "",
      scenario: "secrets of grants survive a rotation, and so do sessions",
    },
    {
      name: "grants: the failures of one volume throttle the logins to all",
      file: "iscsi/connection.ts",
      text: "proof.isPerTarget === true",
      instead: "false",
      scenario: "the failing logins of a fenced host do not delay those to its other volumes",
    },
  ]),
  ...inFile("control/state/hosts/access-commands.test.ts", [
    {
      name: "grants: a restored volume loses the terms of its grants",
      file: "control/state/volumes/deletion-commands.ts",
      text: "{ ...grant, lun:",
      instead: "{ lun:",
      scenario: "an exclusive grant keeps everybody else out, also after its volume was restored",
    },
    {
      name: "grants: another project's host record stands for a grant",
      file: "control/state/hosts/access.ts",
      text: " && access[name].secret === undefined",
      instead: "",
      scenario:
        "a grant with a secret and another project's host of that name do not affect each other",
    },
  ]),
];
