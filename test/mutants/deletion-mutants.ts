import { inFile, type Mutant } from "./mutant.ts";

/**
 * Each mutant loses a deleted volume or gives access to another owner's: docs/guides/volumes.md.
 */
export const deletionMutants: readonly Mutant[] = [
  {
    name: "holders: the hosts of a dead brick are forgotten",
    file: "control/state/hosts/holder-fences.ts",
    text: "hasMoved(holder) ? []",
    instead: "holder ? []",
    caughtBy: ["test/sim/volumes/holders.test.ts"],
  },
  {
    name: "holders: a silent host is forgotten",
    file: "iscsi/connection.ts",
    text: "closing === null && session?.loggingOut",
    instead: "session?.loggingOut",
    caughtBy: ["test/sim/volumes/holders.test.ts"],
  },
  {
    name: "holders: a logout that the portal asked for ends a hold",
    file: "iscsi/session/session.ts",
    text: "session.portalGroup.drainDueMs === null",
    instead: "true",
    caughtBy: ["test/sim/volumes/holders.test.ts"],
  },
  {
    name: "holders: a session returns to replaced data",
    file: "control/state/hosts/orphans.ts",
    text: "return orphan.isFenced === true;",
    instead: "return false;",
    caughtBy: ["test/sim/volumes/holders.test.ts"],
  },
  {
    name: "holders: a session returns after a failback",
    file: "control/state/hosts/holder-fences.ts",
    text: "follows(after) && !follows(before)",
    instead: "false",
    caughtBy: ["test/sim/volumes/holders.test.ts"],
  },
  ...inFile("test/sim/volumes/holders.test.ts", [
    {
      name: "holders: a write does not wait for its holder",
      file: "iscsi/session/paused-tasks.ts",
      text: "nexus.hold?.isRecorded() === false",
      instead: "false",
      scenario: "a first session waits for its record, and one that changes its portal does not",
    },
    {
      name: "holders: a new LUN makes a read-only grant writable",
      file: "control/api/volumes/volume-access.ts",
      text: "readOnly = old?.readOnly",
      instead: "readOnly",
      scenario: "a repeated allow keeps the terms that it does not name",
    },
  ]),
  ...inFile("control/state/hosts/holder-commands.test.ts", [
    {
      name: "holders: a new path reaches replaced data",
      file: "control/state/hosts/orphans.ts",
      text: "isOfHost(lost, initiatorPort) :",
      instead: "lost === initiatorPort :",
      scenario:
        "no other path of a host reaches replaced data, also if one logs out at that moment",
    },
    {
      name: "holders: a session finds another volume at its old LUN",
      file: "control/state/hosts/holder-fences.ts",
      text: "had !== null && had !== has",
      instead: "false",
      scenario: "a session finds no other volume at a LUN that its volume has left",
    },
  ]),
  ...inFile("iscsi/session/session.test.ts", [
    {
      name: "holders: a write that the network held back lands",
      file: "iscsi/session/paused-tasks.ts",
      text: "!reads && awaitsProbe(session)",
      instead: "false",
      scenario: "a write that comes after a long silence waits for the answer to a new ping",
    },
  ]),
  {
    name: "a forced quorum undoes a shrink that has unmapped",
    file: "control/state/bricks/force-commands.ts",
    text: "withShrinksFinished(state);",
    instead: "state;",
    caughtBy: ["test/sim/verbs/force-quorum-history.test.ts"],
  },
  ...inFile("test/sim/verbs/verb-crash.test.ts", [
    {
      name: "the key of a deleted volume is destroyed at once",
      file: "brick/crypt/key-domains.ts",
      text: "keyDomain, keyCheck, keyUuid } of keptVolumes(state)",
      instead: "keyDomain, keyCheck, keyUuid } of Object.values(state.volumes)",
      scenario: "an interrupted volume delete leaves the volume in place or restorable",
    },
  ]),
  ...inFile("test/sim/volumes/deleted-volumes.test.ts", [
    {
      name: "the data of a deleted volume is garbage at once",
      file: "brick/cluster/branches.ts",
      text: "Object.values(deleted).map(asReader)",
      instead: "[]",
      scenario: "a deleted volume survives garbage collection and the loss of a brick",
    },
  ]),
  ...inFile("control/state/volumes/deletion-commands.test.ts", [
    {
      name: "QEMU reconnects with a new ISID to the next volume",
      file: "brick/cluster/holders.ts",
      text: "holderPortOf(lostPort) === holderPortOf(port)",
      instead: "false",
      scenario: "a new random ISID does not let a deleted volume's initiator reach its namesake",
    },
    {
      name: "a restored volume is served under its old epoch",
      file: "control/state/volumes/deletion-commands.ts",
      text: "[uuid]: { ...attachment, epoch } };",
      instead: "[uuid]: { ...attachment } };",
      scenario: "an undeleted volume returns to its last gateway, with a new attachment epoch",
    },
    {
      name: "a volume is destroyed because bricks reboot",
      file: "control/state/bricks/free-space.ts",
      text: "filter((brick) => isLasting(brick));",
      instead: 'filter((brick) => isLasting(brick) && brick.status === "up");',
      scenario: "the oldest deleted volume is destroyed early only if running bricks lack space",
    },
    {
      name: "a restored volume admits initiators that were removed meanwhile",
      file: "control/state/hosts/access-commands.ts",
      text: "const { [name]: _right, ...access } = volume.access;",
      instead: "const { access } = volume;",
      scenario: "restoring a volume does not bring back access that was revoked meanwhile",
    },
  ]),
  ...inFile("control/state/hosts/access.test.ts", [
    {
      name: "a volume without allowed initiators is open to all",
      file: "control/state/hosts/access.ts",
      text: "(isNamed || volume.loopback)",
      instead: "(isNamed || Object.keys(volume.access).length === 0)",
      scenario: "removing the last host from a volume's access list does not open it to others",
    },
  ]),
  ...inFile("iscsi/session/deleted-volume.test.ts", [
    {
      name: "a session continues with a new volume of the same name",
      file: "iscsi/session/session-luns.ts",
      text: "if ((places.get(lun) ?? info.wwn) !== info.wwn) volumes.delete(lun);",
      instead: "if ((places.get(lun) ?? info.wwn) === null) volumes.delete(lun);",
      scenario: "a session never writes to a new volume that took the name of its deleted one",
    },
    {
      name: "an initiator that lost its volume logs in to the next one",
      file: "iscsi/session/session-luns.ts",
      text: "    if (portalGroup.authority.isOrphaned(port, name, identity.targetName)) continue;\n",
      instead: "",
      scenario:
        "an initiator port that used a deleted volume cannot log in to a new one of that name",
    },
  ]),
  ...inFile("control/state/hosts/holder-commands.test.ts", [
    {
      name: "holders: later fences evict one that keeps a session out",
      file: "control/state/hosts/orphans.ts",
      text: "orphans.filter((orphan) => isEvictable(state, orphan))",
      instead: "orphans",
      scenario: "no number of later fences lets a session in, and only those of revoked secrets go",
    },
  ]),
];
