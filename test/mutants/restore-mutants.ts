import { inFile, type Mutant } from "./mutant.ts";

const ownData =
  "hosts can write and unmap while the backup is down, and the restore preserves that";

/** Bugs around restores. Most show zeros or old data in the new volume. */
export const restoreMutants: readonly Mutant[] = [
  ...inFile("test/sim/backups/mounts.test.ts", [
    {
      name: "a project reads any backup whose id it knows",
      file: "control/api/mounts/mounts.ts",
      text: "if (!mayRead(admin, found)) noMount(id);",
      instead: "",
      scenario: "a project mounts its own past, and neither another's nor a repository by name",
    },
    {
      name: "a project reads any mount's clone",
      file: "control/api/mounts/mounts.ts",
      text: "if (project === undefined) return clone;",
      instead: "return clone;",
      scenario: "a project mounts its own past, and neither another's nor a repository by name",
    },
    {
      name: "the end of a mount destroys any volume",
      file: "control/api/mounts/mounts.ts",
      text: " || !isMountClone(clone)",
      instead: "",
      scenario: "the leader removes the clone of a mount that is not renewed, and no other",
    },
  ]),
  ...inFile("test/sim/backups/restore.test.ts", [
    {
      name: "backed up data are written over those of hosts",
      file: "brick/volume/restore/backup-gateway.ts",
      text: "  const { branch, sizeBytes } = restore;\n",
      instead: "  const { branch } = volume;\n  const { sizeBytes } = restore;\n",
      scenario: ownData,
    },
    {
      name: "a restore skips the first grain after an empty stretch",
      file: "brick/volume/restore/volume-restore.ts",
      text: "this.#here.skipTo(next);",
      instead: "this.#here.skipTo(next + 1);",
      scenario: "a nearly empty volume of 1 TiB is restored with few requests",
    },
    {
      name: "what was unmapped during a restore comes back from the backup",
      file: "brick/map/replica/snapshot-rules.ts",
      text: "grain < end; grain += 1) hide(grain);",
      instead: "grain < first; grain += 1) hide(grain);",
      scenario: ownData,
    },
    {
      name: "an unmap of grains that are still in the backup is left out",
      file: "brick/volume/gateway/piece-write.ts",
      text: "const isKnown = this.#command.attached.restoring === null;",
      instead: "const isKnown = true;",
      scenario: ownData,
    },
    {
      name: "a gap in the map reads as zeros before the backup was asked",
      file: "brick/volume/gateway/gateway-reads.ts",
      text: "part.isRestored = this.#attached.restoring?.isHere(grain) ?? true;",
      instead: "part.isRestored = true;",
      scenario: "grains that hosts read are restored first, and fetched only once",
    },
    {
      name: "a gateway goes by what the map said before the backed up data came",
      file: "brick/volume/restore/volume-restore.ts",
      text: "      this.#attached.map.outdate(grain);\n",
      instead: "",
      scenario: ownData,
    },
  ]),
  ...inFile("brick/backup/record-cache.test.ts", [
    {
      name: "retention counts a cached record that has rotted in the store",
      file: "brick/backup/retention.ts",
      text: "rotten.size > 0",
      instead: "false",
      scenario: "a record that has rotted displaces no sound backup, and is listed as damaged",
    },
  ]),
  ...inFile("test/sim/backups/hostile-stores.test.ts", [
    {
      name: "salvage: a restore stays at the old address",
      file: "control/backup/backup-reads.ts",
      text: "[address, endpoint, sealed, backup]",
      instead: "[repository, backup]",
      scenario: "a restore from a damaged repository completes when that moves to a sound copy",
    },
    {
      name: "salvage: an unmounted store counts as damaged",
      file: "brick/backup/worker/local-worker.ts",
      text: 'grains.includes("damaged")',
      instead: "false",
      scenario:
        "a restore names a missing pack's bytes, and only an accepted loss makes them errors",
    },
    {
      name: "salvage: a damaged grain reads as zeros",
      file: "brick/volume/restore/volume-restore.ts",
      text: "if (!damaged.includes(grain)) ",
      instead: "",
      scenario:
        "a restore names a missing pack's bytes, and only an accepted loss makes them errors",
    },
    {
      name: "salvage: no check reports an accepted loss",
      file: "control/state/backups/restore-commands.ts",
      text: "withLossCheckDue(after)",
      instead: "after",
      scenario:
        "a restore names a missing pack's bytes, and only an accepted loss makes them errors",
    },
    {
      name: "salvage: verify does not say since when backups are gone",
      file: "control/backup/missing-backups.ts",
      text: ".older?.takenMs ?? 0",
      instead: " && 0",
      scenario:
        "a backup that its store has dropped is reported, and is no longer the last good one",
    },
  ]),
  ...inFile("test/sim/backups/restore.test.ts", [
    {
      name: "salvage: a new gateway forgets the damage",
      file: "brick/volume/restore/volume-restore.ts",
      text: "(damage?.ranges)",
      instead: "()",
      scenario:
        "scattered damage outlasts a power cut, and costs only the grains that stay damaged",
    },
    {
      name: "salvage: restored data are marked as lost",
      file: "brick/volume/restore/volume-restore.ts",
      text: "!lacking.isStored(grain)",
      instead: "grain >= 0",
      scenario:
        "scattered damage outlasts a power cut, and costs only the grains that stay damaged",
    },
  ]),
  ...inFile("brick/backup/backup-reader.test.ts", [
    {
      name: "salvage: grains below a damaged page are zeros",
      file: "brick/backup/backup-reader.ts",
      text: "new Array(fanOut).fill(unknownEntry)",
      instead: "[]",
      scenario: "a damaged inner page costs only the grains below it, and only until it is back",
    },
  ]),
  ...inFile("test/sim/verbs/verb-crash.test.ts", [
    {
      name: "salvage: a moved repository keeps its address",
      file: "control/state/backups/backup-commands.ts",
      text: "...kept, ...reach,",
      instead: "...kept, ...reach, address,",
      scenario: "after a power cut, a moved repository works at its old or its new address",
    },
  ]),
  ...inFile("brick/volume/restore/grains-here.test.ts", [
    {
      name: "a restore is over before all of the backup is here",
      file: "brick/volume/restore/restored-grains.ts",
      text: "this.#beyond.add(grain);",
      instead: "this.#upTo = Math.max(this.#upTo, grain + 1);",
      scenario: "restored grains are tracked as a contiguous prefix plus single grains beyond it",
    },
  ]),
  ...inFile("control/state/backups/restore-commands.test.ts", [
    {
      name: "a gateway whose time is over ends a restore",
      file: "control/state/backups/restore-commands.ts",
      text: "if (held !== epoch) {",
      instead: "if (held < epoch) {",
      scenario: "only the current gateway may report restore progress, and it never decreases",
    },
  ]),
  ...inFile("control/state/backups/backup-commands.test.ts", [
    {
      name: "salvage: another brick is no move",
      file: "brick/cluster/records/backups.ts",
      text: "address, brick].join",
      instead: "address].join",
      scenario: "while a backup runs, its repository leaves only a brick that is down",
    },
  ]),
  ...inFile("control/backup/repository-upkeep.test.ts", [
    {
      name: "salvage: a move during a prune goes unnoticed",
      file: "control/backup/missing-backups.ts",
      text: "workKeyOf(repository);",
      instead: "workKeyOf(repositoryById(state(), id));",
      scenario: "a place that a repository leaves during a prune does not judge the new one",
    },
  ]),
  ...inFile("brick/backup/worker/local-worker.test.ts", [
    {
      name: "salvage: a restore keeps its old credentials",
      file: "brick/backup/worker/local-worker.ts",
      text: "[access, backup]",
      instead: "[placeKey(access), backup]",
      scenario: "a running restore follows new credentials to other servers",
    },
  ]),
];
