import { inFile, type Mutant } from "./mutant.ts";

/** Bugs by which old data would come back. */

const abandoned = [
  ...inFile("iscsi/portal.slow.test.ts", [
    {
      name: "a portal runs the commands that a reset connection left in its socket",
      file: "iscsi/target-io.ts",
      text: "fd === null || isSocketClosedByPeer(fd)",
      instead: "fd === null",
      scenario: "a write that lies in the socket before a reset is not run",
    },
  ]),
  ...inFile("test/sim/rules/abandoned-write.test.ts", [
    {
      name: "a gateway begins a write of a reset connection",
      file: "brick/volume/gateway/gateway-writes.ts",
      text: "task.isAbandoned()",
      instead: "task.cancelled",
      scenario: "a write does not begin once its connection is reset, at any portal",
    },
    {
      name: "a portal forwards a write of a reset connection",
      file: "brick/volume/forward/forward-client.ts",
      text: "if (task?.isAbandoned())",
      instead: "if (task?.cancelled)",
      scenario: "a write does not begin once its connection is reset, at any portal",
    },
    {
      name: "a late write of a reset connection is not confirmed first",
      file: "brick/volume/forward/forward-service.ts",
      text: "gatewayMs - request.gatewayMs < unconfirmedMsMax",
      instead: "true",
      scenario: "a forwarded write that arrives late does not overwrite a later one",
    },
    {
      name: "a forwarded write is confirmed before it has its place in the order",
      file: "brick/volume/gateway/gateway-writes.ts",
      text: "operation.lock(origin.confirm);",
      instead: "(origin.confirm ?? ((done) => done(null)))(() => operation.lock(undefined));",
      scenario: "a write whose confirmation is late stays before the commands that follow it",
    },
    {
      name: "a forwarded write waits for its confirmation without a limit",
      file: "brick/volume/forward/forward-service.ts",
      text: "const confirmTimeoutMs = 2500;",
      instead: "const confirmTimeoutMs = 1e9;",
      scenario: "a portal that does not confirm a write holds other commands up only for seconds",
    },
    {
      name: "every forwarded write is confirmed",
      file: "brick/volume/forward/forward-client.ts",
      text: "told?.boot === at.boot ? told.ms : 0",
      instead: "0",
      scenario: "of a busy portal's writes, few are confirmed",
    },
  ]),
];

const identities = inFile("test/sim/repeated-creates.test.ts", [
  {
    name: "a repeated uuid gives a repeated WWN",
    file: "control/state/volume-commands.ts",
    text: "newWwn(clusterId, uuid, branchNext)",
    instead: "newWwn(clusterId, uuid, 0)",
    scenario: "no two volumes have the same WWN, whatever uuids the caller chooses",
  },
  {
    name: "a repeated create answers with another volume than was asked for",
    file: "control/api/admin/admin-backend.ts",
    text: "if (differences.length === 0) return there;",
    instead: "return there;",
    scenario: "a repeated create succeeds only if it asks for the same volume",
  },
  {
    name: "a repeated uuid leads hosts of a destroyed volume to the new one",
    file: "control/state/volume-commands.ts",
    text: "if (orphan !== undefined) {",
    instead: "if (false) {",
    scenario: "the uuid of a destroyed volume is refused while a host still looks for it",
  },
  {
    name: "a repeated snapshot answers with one of more volumes",
    file: "control/state/snapshot-commands.ts",
    text: " || hasMore",
    instead: "",
    scenario: "a repeated snapshot succeeds only if it names the same volumes",
  },
]);

const olderCopies = inFile("test/sim/rules/older-copy.test.ts", [
  {
    name: "an older copy from within the same boot is accepted",
    file: "control/membership/sighting.ts",
    text: "descendsFrom(own.lineage, seen)",
    instead: "own.lineage.starts.some(({ id }) => id === seen.start)",
    scenario: "a copy from within the same boot is named, and gets back what it lacks",
  },
  {
    name: "an older copy counts as repaired after one epoch",
    file: "brick/upkeep/repair/refill.ts",
    text: " && heal.notedCount === round.notedCount",
    instead: "",
    scenario: "a copy from within the same boot is named, and gets back what it lacks",
  },
  {
    name: "an older copy is accepted once it has counted far enough",
    file: "brick/store/lineage.ts",
    text: "start === undefined || start.id === mark.start",
    instead: "true",
    scenario: "an older copy does not become the original by being restarted",
  },
  {
    name: "an older copy votes",
    file: "control/raft/raft-driver.ts",
    text: "{ term: termFloor, votedFor: 0, healing }",
    instead: "{ term: termFloor, votedFor: 0, healing: null }",
    scenario: "an older copy does not elect a leader that lacks what it had acknowledged",
  },
  {
    name: "an older copy's replicas count as complete",
    file: "control/membership/lineage-guard.ts",
    text: "{ boot, damaged: true, lineage }",
    instead: "{ boot, lineage: { ...lineage, setBackBoot: 0 } }",
    scenario: "an older copy does not lead its shard while the other replica is down",
  },
  {
    name: "what would reveal an older copy is forgotten in a power cut",
    file: "control/membership/lineage-guard.ts",
    text: "this.#sightings = await readPeers(host, sightingsFile);",
    instead: "",
    scenario: "after a power cut of all bricks, only a reverted one is an older copy",
  },
  {
    name: "a file of peers that holds null stops the start",
    file: "control/membership/peer-files.ts",
    text: " ?? {};",
    instead: ";",
    scenario: "a file of sightings that is JSON of another shape counts as empty",
  },
  {
    name: "an older copy ignores the boots that the cluster state knows",
    file: "control/node/brick-node.ts",
    text: "guard.onState(state);",
    instead: "",
    scenario: "the cluster state reveals an older copy when no brick remembers it",
  },
  {
    name: "an older copy of a brick's memory goes on",
    file: "control/membership/sighting.ts",
    text: 'if (isThisStart && seen.beat > own.beat) return "older";',
    instead: "",
    scenario: "a brick that is resumed with its memory restarts as an older copy",
  },
  {
    name: "an older copy sends keepalives from the superblock that it is rewriting",
    file: "control/control.ts",
    text: "{ ...options, superblock: { ...superblock } }",
    instead: "options",
    scenario: "an older copy keeps running until its slow disk has noted that it is one",
  },
  {
    name: "an older copy may start beside the original",
    file: "control/membership/sighting.ts",
    text: "seen.address !== own.address &&",
    instead: "false &&",
    scenario: "a clone is refused and named, and the original goes on",
  },
  {
    name: "an older copy at another address takes the number of a brick that is up",
    file: "control/state/brick-commands.ts",
    text: "isReachable(brick) && peerAddress !== brick.peerAddress",
    instead: "false",
    scenario: "another address takes a brick's number only after its lease has ended",
  },
  {
    name: "a brick at rest writes its superblock to tell an older copy",
    file: "control/membership/lineage-guard.ts",
    text: "written === this.#counted.written || ",
    instead: "",
    scenario: "a brick at rest does not count progress on its disk",
  },
]);

export const oldDataMutants: readonly Mutant[] = [
  ...abandoned,
  ...identities,
  ...olderCopies,
  {
    name: "a repeated create of a repository ignores that encryption was asked for",
    file: "control/api/backups/backup-admin.ts",
    text: "asked.encrypt && !known.isEncrypted",
    instead: "false",
    caughtBy: ["test/sim/backups.test.ts"],
    scenario: "a repeated create does not answer with an unencrypted repository",
  },
];
