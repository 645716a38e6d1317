import { inFile, type Mutant } from "./mutant.ts";

/** Bugs by which old data would come back. */

const abandoned = [
  ...inFile("iscsi/portal.slow.test.ts", [
    {
      name: "a portal runs the commands that a reset connection left in its socket",
      file: "iscsi/target-io.ts",
      text: "fd === null || isSocketClosedByPeer(fd)",
      instead: "fd === null",
      scenario: "a write still unread in the socket when the host resets it is not run",
    },
  ]),
  ...inFile("test/sim/rules/abandoned-write.test.ts", [
    {
      name: "a gateway begins a write of a reset connection",
      file: "brick/volume/gateway/gates.ts",
      text: "task.isAbandoned()",
      instead: "task.cancelled",
      scenario: "a write does not start once its host has reset the connection, at any portal",
    },
    {
      name: "a portal forwards a write of a reset connection",
      file: "brick/volume/forward/forward-client.ts",
      text: "if (task?.isAbandoned())",
      instead: "if (task?.cancelled)",
      scenario: "a write does not start once its host has reset the connection, at any portal",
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
      file: "brick/volume/gateway/gates.ts",
      text: "host, order, confirmation, rangeLock,",
      instead: "host, confirmation, order, rangeLock,",
      scenario: "a forwarded write whose portal confirms it late still precedes later commands",
    },
  ]),
];

const identities = inFile("test/sim/api/repeated-creates.test.ts", [
  {
    name: "a repeated uuid gives a repeated WWN",
    file: "control/state/volumes/volume-commands.ts",
    text: "newWwn(clusterId, uuid, branchNext)",
    instead: "newWwn(clusterId, uuid, 0)",
    scenario: "no two volumes have the same WWN, whatever uuids the caller chooses",
  },
  {
    name: "a repeated create answers with another volume than was asked for",
    file: "control/api/volumes/volume-changes.ts",
    text: "if (differences.length > 0) throw",
    instead: "if (false) throw",
    scenario: "a repeated create succeeds only if it asks for the same volume",
  },
  {
    name: "a repeated uuid leads hosts of a destroyed volume to the new one",
    file: "control/state/volumes/volume-commands.ts",
    text: "if (orphan !== undefined) {",
    instead: "if (false) {",
    scenario: "a destroyed volume's uuid cannot be reused while a host still tries to reach it",
  },
  {
    name: "a repeated snapshot answers with one of more volumes",
    file: "control/state/snapshots/snapshot-commands.ts",
    text: " || hasMore",
    instead: "",
    scenario: "a repeated snapshot succeeds only if it names the same volumes",
  },
]);

const olderCopies = inFile("test/sim/rules/older-copy.test.ts", [
  {
    name: "a recovery does not wait for bricks that may come back",
    file: "control/membership/recovery.ts",
    text: "(brick) => reports.has(brick) || isGivenUp(state, brick),",
    instead: "(brick) => reports.has(brick) || isGivenUp(state, brick) || brick > 0,",
    scenario: "a reverted brick does not lead its shard while the other replica is down",
  },
  {
    name: "an older copy from within the same boot is accepted",
    file: "control/membership/sighting.ts",
    text: "descendsFrom(own.lineage, seen)",
    instead: "own.lineage.starts.some(({ id }) => id === seen.start)",
    scenario: "a disk reverted to an image of the same boot is reported, and its data is repaired",
  },
  {
    name: "an older copy counts as repaired after one epoch",
    file: "brick/upkeep/repair/refill.ts",
    text: " && (notedCount === round.notedCount || wasInVain)",
    instead: "",
    scenario: "a disk reverted to an image of the same boot is reported, and its data is repaired",
  },
  {
    name: "an older copy is accepted once it has counted far enough",
    file: "brick/store/lineage.ts",
    text: "start === undefined || start.id === mark.start",
    instead: "true",
    scenario: "a reverted disk is still detected after many restarts in isolation",
  },
  {
    name: "an older copy votes",
    file: "control/raft/raft-driver.ts",
    text: "{ term: termFloor, votedFor: 0, healing }",
    instead: "{ term: termFloor, votedFor: 0, healing: null }",
    scenario: "a reverted brick does not help elect a leader that lacks committed entries",
  },
  {
    name: "an older copy's replicas count as complete",
    file: "control/membership/lineage-guard.ts",
    text: "{ boot, damaged: true, lineage }",
    instead: "{ boot, lineage: { ...lineage, rolledBackBoot: 0 } }",
    scenario: "a reverted brick does not lead its shard while the other replica is down",
  },
  {
    name: "what would reveal an older copy is forgotten in a power cut",
    file: "control/membership/lineage-guard.ts",
    text: "this.#sightings = await readPeers(platform, sightingsFile);",
    instead: "",
    scenario: "after a power cut of all bricks, only the reverted one is flagged as an older copy",
  },
  {
    name: "an older copy ignores the boots that the cluster state knows",
    file: "control/node/brick-node.ts",
    text: "guard.onState(state);",
    instead: "",
    scenario: "a reverted disk is detected even if the peers' records of that brick are damaged",
  },
  {
    name: "an older copy of a brick's memory goes on",
    file: "control/membership/sighting.ts",
    text: 'if (isThisStart && seen.beat > own.beat) return "older";',
    instead: "",
    scenario: "a brick resumed from a memory snapshot restarts and is treated as a reverted disk",
  },
  {
    name: "an older copy sends keepalives from the superblock that it is rewriting",
    file: "control/control.ts",
    text: "{ ...options, superblock: { ...superblock } }",
    instead: "options",
    scenario: "a resumed brick restarts only after its slow disk has recorded the revert",
  },
  {
    name: "an older copy may start beside the original",
    file: "control/membership/sighting.ts",
    text: "seen.address !== own.address &&",
    instead: "false &&",
    scenario: "a clone of a running brick is refused and reported, and the original continues",
  },
  {
    name: "an older copy at another address takes the number of a brick that is up",
    file: "control/state/bricks/brick-commands.ts",
    text: "isReachable(brick) && peerAddress !== brick.peerAddress",
    instead: "false",
    scenario: "a brick at a new address is admitted only after its old lease has expired",
  },
]);

export const oldDataMutants: readonly Mutant[] = [
  ...abandoned,
  ...identities,
  ...olderCopies,
  ...inFile("brick/store/index-apart.test.ts", [
    {
      name: "index apart: a log that is older than its index is used",
      file: "brick/store/store-open.ts",
      text: "if (batchHeaderChecksum(page, 0) === previousChecksum) return;",
      instead: "return;",
      scenario: "a log that is older than its index is refused",
    },
  ]),
  ...inFile("tools/endisk/data-folder/index-folder.test.ts", [
    {
      name: "index apart: the mark of an earlier start stays valid",
      file: "tools/endisk/data-folder/index-folder-io.ts",
      text: "tokens: [next] }",
      instead: "tokens: [old, next] }",
      scenario: "an index of an earlier start is refused",
    },
  ]),
  ...inFile("test/sim/bricks/unhealed-damage.test.ts", [
    {
      name: "unhealed: a damaged log starts no search for missing chunks",
      file: "brick/store/store.ts",
      text: " || damage.length + damagedKeys.length > 0",
      instead: "",
      scenario: "chunks that a damaged log has lost are fetched, also after another restart",
    },
    {
      name: "unhealed: a restart ends the search for missing chunks",
      file: "control/node/brick-node.ts",
      text: "!refill.hasUnhealedDamage && ",
      instead: "",
      scenario: "chunks that a damaged log has lost are fetched, also after another restart",
    },
    {
      name: "unhealed: a restart forgets that chunks waited for healing",
      file: "control/node/brick-node.ts",
      text: " && heal.queuedCount === 0",
      instead: "",
      scenario: "a chunk that a read has found damaged is healed, also after a restart",
    },
    {
      name: "unhealed: chunks that do not fit into the heal queue are forgotten",
      file: "brick/upkeep/repair/heal.ts",
      text: "this.droppedCount += 1;",
      instead: "",
      scenario: "damaged chunks that do not fit into the heal queue are healed too",
    },
  ]),
  {
    name: "a repeated create of a repository ignores that encryption was asked for",
    file: "control/api/backups/repositories.ts",
    text: "request.encrypt && !isEncrypted",
    instead: "false",
    caughtBy: ["test/sim/backups/backups.test.ts"],
    scenario: "repeating a create request with encryption fails if the repository is unencrypted",
  },
];
